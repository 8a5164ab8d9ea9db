package operations

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"murder/test/kit/seed"
)

var (
	userNames = []string{"ann", "bob", "cat", "dan"}
	// ownerNames are the logins. See shared_test.go.
	ownerNames = append(slices.Clone(userNames), sharedRoot)
	// ownFolders are renamed and deleted. Rights are given only on sharedFolder, which is neither.
	ownFolders = []string{"Work", "Lists"}
)

const sharedFolder, sharedRoot = "Shared", "sales"

// generator draws steps. Independent steps would rarely get far enough to matter, so it draws incidents: an outage, a move
// or a restore, with the operator's reaction, in which any part can be missing and another incident can begin.
type generator struct {
	*rand.Rand
	script
	servers []string
	replica map[string]string // by backend, as intended: a step may fail
	home    map[string]string // by user, as intended
	focus   string            // the user whom most changes concern, so that they affect each other
	depth   int
	brief   bool // only users act within an incident
}

// generate returns the script of a seed. Few have separate hosts, because such a site costs several times as much.
func generate(from uint64) script { return draw(from, from%5 == 0).script }

// withChanges adds every kind of change before most times that a synchronous pair's backend fails or switches over, and one kind just
// after its replication has broken.
func withChanges(sc script, from uint64) script {
	if !sc.config.synchronous() {
		return sc
	}

	random := seed.From(from)
	var steps []step
	for _, st := range sc.steps {
		switch {
		case len(st) < 2 || !strings.HasPrefix(st[1], "be"):
			steps = append(steps, st)
		case st[0] == "stop-replication" || st[0] == "break-log":
			steps = append(steps, step{"begin-changes", st[1]}, st, step{"end-changes", st[1], scriptedKinds[random.IntN(len(scriptedKinds))]})
		case slices.Contains([]string{"kill", "kill-midway", "hang", "lose-disk", "power-off", "freeze", "switch-over"}, st[0]) && random.IntN(3) > 0:
			steps = append(steps, step{"begin-changes", st[1]}, step{"end-changes", st[1], "all"}, st)
		default:
			steps = append(steps, st)
		}
	}
	return script{sc.config, steps}
}

// firstBackupSeed is above fixedSeeds, which keep their scripts.
const firstBackupSeed = 100

// withBackups adds mail backups to every other seed, and restores after mail was deleted or lost.
func withBackups(sc script, from uint64) script {
	if from < firstBackupSeed || from%2 == 0 {
		return sc
	}

	g := &generator{Rand: seed.From(from), script: script{config: maps.Clone(sc.config)}}
	g.config["backups"] = "yes"
	g.add("backup")
	for _, st := range sc.steps {
		user := g.pick(userNames[:3])
		if len(st) > 1 && slices.Contains(userNames, st[1]) {
			user = st[1]
		}
		deletes := slices.Contains([]string{"expunge", "delete-folder", "delete-user"}, st[0])

		g.maybe(map[bool]int{true: 40, false: 8}[deletes], "backup")
		g.add(st...)
		switch {
		case deletes && g.chance(60):
			for i := range 2 + sc.config.replicas() {
				g.maybe(85, "expire", "be"+strconv.Itoa(i+1))
			}
			g.maybe(80, "restore-mail", user)
		case slices.Contains([]string{"create-user", "rename-user", "fail-over", "switch-over", "boot", "wait"}, st[0]):
			g.maybe(40, "restore-mail", user)
		default:
			g.maybe(5, "restore-mail", user)
		}
	}
	return g.script
}

// newGenerator draws a configuration.
func newGenerator(from uint64) *generator {
	g := &generator{Rand: seed.From(from), script: script{config: config{}}, servers: []string{"be1", "be2"},
		replica: map[string]string{}, home: map[string]string{"ann": "be1", "bob": "be1", "cat": "be2"}}
	for _, option := range slices.Sorted(maps.Keys(options)) {
		if option == "hosts" || option == "sync" || option == "log" || option == "backups" { // these depend on the seed's number, or on the steps
			continue
		}
		if values := options[option]; g.chance(map[string]int{"replicas": 50, "replication": -15}[option] + 35) {
			g.config[option] = g.pick(values[1:])
		}
	}
	for i := range g.config.replicas() {
		g.servers = append(g.servers, "be"+strconv.Itoa(3+i))
		g.replica[g.servers[i]] = g.servers[2+i]
	}
	if from%3 != 1 && g.config.replicas() > 0 && g.config.is("replication", "relay") {
		g.config["sync"] = options["sync"][1+from%3/2]
	}
	return g
}

func draw(from uint64, separateHosts bool) *generator {
	g := newGenerator(from)
	if separateHosts {
		g.config["hosts"] = options["hosts"][1+from/5%2]
		g.focus = "ann"
		g.nodeOutage()
		g.spoolFault(g.home[g.focus])
	}
	if g.config.synchronous() { // early, while the pair is likely to be protected
		g.focus = g.pick(userNames[:2])
		g.syncFault(g.home[g.focus])
	}
	for len(g.steps) < 20 {
		g.focus = g.pick(userNames[:3])
		g.incident()
	}
	return g
}

func (g *generator) chance(percent int) bool    { return g.IntN(100) < percent }
func (g *generator) pick(among []string) string { return among[g.IntN(len(among))] }
func (g *generator) add(words ...string)        { g.steps = append(g.steps, words) }

func (g *generator) maybe(percent int, words ...string) bool {
	chosen := g.chance(percent)
	if chosen {
		g.add(words...)
	}
	return chosen
}

func (g *generator) user() string {
	if g.chance(75) {
		return g.focus
	}
	return g.pick(userNames)
}

func (g *generator) otherThan(name string, among []string) string {
	return g.pick(slices.DeleteFunc(slices.Clone(among), func(s string) bool { return s == name }))
}

// target is usually the other backend in use, and sometimes any server.
func (g *generator) target(user string) string {
	inUse := slices.DeleteFunc(slices.Clone(g.servers), func(s string) bool {
		return s == g.home[user] || slices.Contains(slices.Collect(maps.Values(g.replica)), s)
	})
	if len(inUse) == 0 || g.chance(10) {
		return g.pick(g.servers)
	}
	return g.pick(inUse)
}

func (g *generator) incident() {
	g.depth++
	defer func() { g.depth-- }()
	server := g.home[g.focus]
	if g.chance(15) {
		server = g.pick(g.servers)
	}
	switch n := g.IntN(100); {
	case g.config.hasHosts() && g.chance(25):
		g.nodeOutage()
	case g.config.hasHosts() && g.chance(20):
		g.spoolFault(server)
	case g.config.hasHosts() && g.chance(30):
		g.degrade(server)
	case g.config.synchronous() && g.replica[server] != "" && g.chance(30):
		g.syncFault(server)
	case n < 35:
		g.outage(server)
	case n < 65:
		g.move()
	case n < 75:
		g.restore(server)
	case n < 82:
		g.add("save-map")
		g.meanwhile()
		g.add("restore-map")
		g.meanwhile()
	case n < 92 && g.replica[server] != "":
		g.changeReplica(server)
	default:
		g.operate()
	}
}

func (g *generator) restore(server string) {
	g.add("snapshot", server)
	g.meanwhile()
	g.add("restore-disk", server)
	g.maybe(80, "boot", server)
	g.meanwhile()
}

// meanwhile is what happens between two steps of an incident.
func (g *generator) meanwhile() {
	for range 1 + g.IntN(3) {
		g.change()
	}
	if g.brief {
		return
	}
	if g.depth < 2 && g.chance(20) {
		g.incident()
	} else if g.chance(20) {
		g.operate()
	}
}

func (g *generator) change() {
	user, folder := g.user(), g.pick(ownFolders)
	switch n := g.IntN(100); {
	case n < 28:
		g.add("deliver", user)
	case n < 43:
		g.add("append", user, g.pick([]string{folder, folder, sharedFolder}))
	case n < 50:
		g.add("expunge", user, g.pick([]string{"INBOX", folder}))
	case n < 58:
		g.add("rename-folder", user, folder)
	case n < 70:
		g.add("delete-folder", user, folder)
		g.maybe(25, "undelete", user, folder)
	case n < 73:
		g.add("grant", user, g.otherThan(user, userNames))
	case n < 82:
		g.add("revoke", user, firstReader(user))
	case n < 85:
		g.add("create-user", "dan", g.target("dan"))
	case n < 95:
		g.add("delete-user", user)
		if server := g.home[user]; server != "" && g.maybe(80, "create-user", user, server) {
			g.maybe(30, "undelete", user, folder)
		}
	default:
		g.add("rename-user", user, g.otherThan(user, userNames[2:]))
	}
}

// firstReader is the user with whom a new user shares a folder.
func firstReader(owner string) string {
	if owner == "cat" {
		return "bob"
	}
	return "cat"
}

func (g *generator) operate() {
	user, server := g.user(), g.pick(g.servers)
	steps := []step{
		{"doctor"}, {"doctor"}, {"advice"}, {"advice"}, {"check"}, {"expire", server}, {"sync-all", server}, {"discard", user, server},
		{"restart-coordinator"}, {"lock", user}, {"unlock", user}, {"remove-and-add", server}, {"kill", server}, {"boot", server},
	}
	g.add(steps[g.IntN(len(steps))]...)
}

func (g *generator) outage(server string) {
	late := g.replica[server] != "" && g.maybe(75, "stop-replication", server)
	g.meanwhile()
	g.fail(server)
	if late {
		g.maybe(50, "start-replication", server)
	}
}

// nodeOutage is a fault of a coordinator's or frontend's host, during which a backend may fail too.
func (g *generator) nodeOutage() {
	first, server := len(g.steps) == 0, g.home[g.focus]
	host := g.pick(slices.Concat(coordinators, frontends, []string{"c1", "leader", "leader"}))
	faults := []step{{"power-off", host}, {"freeze", host}, {"slow", host}, {"cut", host, "nodes"}, {"cut", host, g.pick(g.servers)}}
	fault := faults[g.IntN(len(faults))]
	g.add(fault...)

	// Later, an earlier incident may have stopped replication. Without agents, Cyrus leaves only a host that it cannot connect to.
	if first && (g.config.hasAgents() || fault[0] == "power-off") {
		g.add("await-replica", server)
	}
	g.meanwhile()
	if g.chance(40) {
		g.fail(server)
	}
	g.maybe(80, "repair-hosts")
}

// degrade is a fault with which a backend or its replica keeps running.
func (g *generator) degrade(server string) {
	host := server
	if g.replica[server] != "" && g.chance(30) {
		host = g.replica[server]
	}
	faults := []step{{"slow", host}, {"cut", host, g.pick([]string{"coordinators", "frontends", "nodes"})}}
	g.add(faults[g.IntN(len(faults))]...)

	g.add("deliver", g.focus)
	g.meanwhile()
	if g.chance(30) {
		g.add("kill", server)
		g.fail(server)
	}
	g.maybe(80, "repair-hosts")
}

// spoolFault breaks the spool of a backend or of its replica. The operator usually does what doctor or a refusal says.
func (g *generator) spoolFault(server string) {
	host, replica := server, g.replica[server]
	if replica != "" && g.chance(35) {
		host = replica
	}
	state := g.pick(spoolStates)
	g.add("spool", host, state)
	g.add("deliver", g.focus)
	g.meanwhile()

	switch n := g.IntN(100); {
	case n < 50:
		g.add("check")
		g.add("doctor")
	case n < 70 && replica != "":
		g.add("switch-over", server)
		g.add("advice")
	case n < 85:
		g.add("kill", server)
		g.fail(server)
	}
	g.meanwhile()
	if state == "gone" && host == server && replica != "" {
		g.maybe(60, "replace-spool", server)
	}
	g.maybe(80, "repair-hosts")
}

// syncFault keeps mail from the replica of a synchronous pair. Then the fault is repaired, or the backend dies.
func (g *generator) syncFault(server string) {
	user, folder := g.focus, g.pick([]string{"INBOX", "INBOX", ownFolders[0], sharedFolder})
	write := step{"append", user, folder}
	if folder == "INBOX" {
		write = step{"deliver", user}
	}

	backlog := false
	switch n := g.IntN(100); {
	case n < 25:
		g.add("break-log", server)
		g.add(write...)
	case n < 42:
		g.add("mute-lmtpd", server)
		g.add("deliver", user)
	case n < 62:
		g.add("refuse", user, folder)
		g.add(write...)
	case n < 70:
		g.add("refuse-shared", server)
		return
	default:
		backlog = true
		g.maybe(85, "stop-replication", server)
		g.add(g.pick([]string{"flood", "flood", "copy-many"}), user)
	}
	g.maybe(50, "deliver", g.user())
	if g.chance(25) {
		g.meanwhile()
	}

	dies := g.chance(45)
	if !dies || g.chance(40) {
		if backlog && dies {
			g.add("kill-midway", server)
		} else if backlog {
			g.add("start-replication", server)
		} else {
			g.add("repair-cyrus")
		}
		g.maybe(70, "resend", user)
	}
	if dies {
		g.fail(server)
		g.add("repair-cyrus")
		g.add("start-replication", server)
	}
	g.maybe(70, "await-protected", server)
	g.maybe(50, "resend", user)
}

// fail takes a server down, and usually fails it over and brings it back.
func (g *generator) fail(server string) {
	faults := []string{"kill", "kill", "kill", "hang", "lose-disk"}
	if g.config.hasHosts() {
		faults = []string{"power-off", "power-off", "freeze", "kill", "lose-disk"}
	}
	g.add(g.pick(faults), server)
	g.maybe(30, "deliver", g.user())
	replica := g.replica[server]
	if replica == "" || !g.maybe(90, "fail-over", server) {
		g.maybe(30, "doctor")
		g.maybe(85, "boot", server)
		return
	}
	g.swap(server)
	g.meanwhile()
	if !g.maybe(70, "boot", server) {
		return
	}
	g.maybe(30, g.pick([]string{"expire", "sync-all", "remove-and-add"}), server)
	g.maybe(40, "doctor")
	if g.maybe(60, "return", server) && g.maybe(60, "return-discard", server) {
		g.maybe(70, "replica-set", replica, server)
	}
}

// swap notes that a replica has taken over.
func (g *generator) swap(server string) {
	replica := g.replica[server]
	delete(g.replica, server)
	g.replica[replica] = server
	for user, home := range g.home {
		if home == server {
			g.home[user] = replica
		}
	}
}

func (g *generator) move() {
	user := g.focus
	from, to := g.home[user], g.target(user)
	for _, server := range []string{from, to} {
		if g.replica[server] != "" {
			g.maybe(30, "stop-replication", server)
		}
	}
	verb := g.pick([]string{"move", "move", "move", "move-slowly", "move-slowly", "drain"})
	if verb == "drain" {
		g.add(verb, from)
	} else {
		g.add(verb, user, to)
	}
	if g.home[user] = to; verb != "move" { // something happens while it runs
		g.change()
		switch g.IntN(6) {
		case 0:
			g.add("abort", user)
		case 1:
			g.add("restart-coordinator")
		case 2:
			g.fail(g.pick([]string{from, to}))
		case 3:
			g.operate()
		}
	}
	g.add("wait")
	g.maybe(40, "advice")
	g.meanwhile()
	if g.chance(40) {
		g.fail(g.pick([]string{from, to}))
	}
	g.maybe(40, "wait-cleanup")
	if g.maybe(20, "undo", user) {
		g.add("wait")
		g.home[user] = from
	}
}

func (g *generator) changeReplica(server string) {
	replica := g.replica[server]
	if g.chance(70) {
		g.maybe(15, "stop-replication", server)
		g.change()
		g.add("switch-over", server)
		g.swap(server)
	} else {
		g.add("stop-replication", server)
		g.add("replica-remove", server)
		delete(g.replica, server)
		g.add("move", g.focus, replica)
		g.add("wait")
		g.maybe(80, "advice")
		g.maybe(80, "start-replication", server)
	}
	g.meanwhile()
}
