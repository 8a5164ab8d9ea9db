//go:build cyrus

package operations

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/hosts"
	"murder/test/kit/loopback"
)

const (
	password = "labpass"
	keep     = 2 * time.Second // move.keep
	// stepLimit is how long a step waits for anything. A step that gives up has an unknown outcome, which is no failure.
	stepLimit = 15 * time.Second
)

// site is a cluster before two to four Cyrus servers. The option hosts decides its size.
type site struct {
	config  config
	bin     string
	net     *loopback.Net
	cluster *harness.Cluster
	rig     *cyrus.Rig
	servers []*server
	network *hosts.Network  // nil with hosts=one
	faults  map[string]step // by host
	began   time.Time
	log     strings.Builder
	legacy  bool // mailbox_legacy_dirs
	mail
	savedMap    *savedMap
	mapRestored bool
	setAside    []string       // see noteSetAside
	advice      []advice       // of the last command, if it has failed
	retries     map[string]int // by move
	locked      map[string]bool

	commandLimit time.Duration // for murderctl
}

// server is a machine with Cyrus.
type server struct {
	*cyrus.Node
	conf       []string // imapd.conf, apart from replication
	syncConf   []string
	printed    string // by backend replica set
	authname   string // for MUPDATE and the relay
	password   string
	replicates bool   // its cyrus.conf starts sync_client
	relayed    bool   // its sync_host is the relay
	stalled    bool   // by stop-replication
	stopSync   func() // nil unless sync_client runs
	pushDue    bool   // the push at its start has failed; the manual's murder-push repeats it
	hung       bool
	lostData   bool // its disk has been lost or restored
	newSpool   bool // by replace-spool
	snapshot   *snapshot

	servedOldData bool // it has run since lostData was set
	lossUnnoticed bool // its disk has just been replaced, which the cluster cannot know at once
	muted         bool // by mute-lmtpd
	mustRecover   bool // its pair was protected, and has since had only faults that need no operator
	// stranded is the acknowledged mail that its replica lacked when it lost its disk or failed over.
	stranded []*message
}

func (n *server) up() bool { return n.Running() && !n.hung }

// failure ends a run. Its kind is an invariant, or brokenTest.
type failure struct{ kind, detail string }

const brokenTest = "the test cannot continue"

func (f *failure) Error() string { return f.kind + ": " + f.detail }

// fail unwinds to run, as t.Fatal would. A run cannot use that, because shrinking continues after failures.
func fail(kind, detail string) { panic(&failure{kind, detail}) }

func must(err error) {
	if err != nil {
		fail(brokenTest, err.Error())
	}
}

// note adds a line to the account of the run.
func (s *site) note(text string) {
	text = strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n           ")
	fmt.Fprintf(&s.log, "%6.1f     %s\n", time.Since(s.began).Seconds(), text)
}

// await polls until done, and reports whether that happened in time.
func await(limit time.Duration, done func() bool) bool {
	for end, pause := time.Now().Add(limit), 20*time.Millisecond; !done(); pause = min(2*pause, 400*time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

func (s *site) start() {
	var err error
	if s.config.hasHosts() {
		s.net, err = hosts.Subnet()
	} else {
		s.net, err = loopback.Claim()
	}
	must(err)
	o := cyrus.Options{Net: s.net, Backends: 2 + s.config.replicas(), Unix: s.config.is("separator", "slash"), NoPush: true}
	for _, name := range userNames {
		o.Users = append(o.Users, s.address(name))
	}
	args, err := cyrus.ClusterArgs(o)
	must(err)
	settings := []string{"reconcile.every=1h", "move.keep=" + keep.String(), "move.retry_delay=200ms"}
	cluster := harness.Options{Bin: s.bin, Net: s.net, Coordinators: 1}
	if s.config.hasHosts() {
		cluster.Coordinators, cluster.Frontends = len(coordinators), len(frontends)
		settings = append(settings, s.secure(&o)...)
	} else {
		args = append(args, configuredLogins(&o)...)
		settings = append(settings, "cluster.timing=wan")
	}
	if s.config.is("domains", "yes") {
		settings = append(settings, "namespace.virtdomains=true", "namespace.defaultdomain=rig.test")
	}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	cluster.Args = args
	s.cluster, err = harness.New(cluster)
	must(err)
	o.Mupdate, o.Users = s.cluster.Addr("c1", "mupdate"), []string{}
	if s.config.hasHosts() {
		s.moveToHosts(&o)
	}
	s.rig, err = cyrus.New(o)
	must(err)
	s.legacy = !s.config.is("layout", "current")
	for _, node := range s.rig.Backends() {
		n := &server{Node: node, conf: s.imapdConf(node), authname: node.Name, password: password}
		s.servers = append(s.servers, n)
		if s.config.hasHosts() {
			s.install(n)
		}
		s.configure(n)
	}
	must(s.rig.StartAll())
	if s.config.hasHosts() {
		for _, n := range s.servers {
			s.push(n) // a registered backend gets users after its first login
		}
	}
	for i := range s.config.replicas() {
		if !await(finalLimit, func() bool { return s.setReplica(s.servers[i], s.servers[2+i]) }) {
			fail(brokenTest, "the replica was refused")
		}
	}
	if s.config.synchronous() {
		s.awaitProtected(s.servers[:s.config.replicas()]...)
	}
	s.populate()
	if s.config.is("layout", "upgraded") {
		s.legacy = false
		for _, n := range s.servers {
			s.configure(n)
		}
	}
}

// configuredLogins gives each backend a login in the nodes' files, and returns the arguments of murderd dev for that.
func configuredLogins(o *cyrus.Options) (args []string) {
	o.LoginOf = map[string]string{}
	for i := range o.Backends { // the relay knows a backend by its own login
		name := fmt.Sprint("be", i+1)
		order, err := cyrus.OrderArgs(name)
		must(err)
		o.LoginOf[name], args = name, slices.Concat(args, order, []string{"--mupdate-backend", name + ":" + password + "=" + name + ".rig.test"})
	}
	return args
}

func (s *site) imapdConf(n *cyrus.Node) []string {
	lines := []string{"delete_mode: " + s.config.get("delete"), "expunge_mode: " + s.config.get("expunge"),
		"conversations: " + s.config.get("conversations")}
	if s.config.is("domains", "yes") {
		lines = append(lines, "virtdomains: userid", "defaultdomain: rig.test")
	}
	if s.config.is("archive", "yes") { // all but the smallest messages are archived at once
		lines = append(lines, "archive_enabled: yes", "archivepartition-default: "+n.Dir()+"/archive", "archive_maxsize: 2")
	}
	if s.config.is("metadata", "yes") {
		lines = append(lines, "metapartition-default: "+n.Dir()+"/meta", "metapartition_files: header index cache expunge squat annotations")
	}
	return lines
}

// configure writes a server's imapd.conf, and waits until Cyrus has reloaded. Its master passes SIGHUP on to every process,
// and one that is waiting for the MUPDATE server then fails its command.
func (s *site) configure(n *server) {
	legacy := fmt.Sprint("mailbox_legacy_dirs: ", s.legacy)
	syncConf := strings.NewReplacer("MUPDATE_AUTHNAME", n.authname, "MUPDATE_PASSWORD", n.password).Replace(strings.Join(n.syncConf, "\n"))
	lines := append(slices.Clone(n.conf), syncConf, legacy)
	if n.muted {
		lines = append(lines, "lmtp_sync_log: no") // the prefix is the service's name in cyrus.conf
	}
	must(n.Configure(lines...))
	if n.up() {
		reloads := func() int { return strings.Count(strings.Join(n.Log(), "\n"), "Services reconfigured") }
		before := reloads()
		must(n.Reload())
		await(stepLimit, func() bool { return reloads() > before })
	}
}

func (s *site) close() {
	for _, n := range s.servers {
		n.endSync()
	}
	if s.rig != nil {
		s.rig.Close()
	}
	if s.cluster != nil {
		for _, id := range s.cluster.Nodes() {
			_ = s.cluster.Kill(id) // an orderly stop would wait for jobs
		}
		_ = s.cluster.Close()
	}
	if s.network != nil {
		s.network.Close()
	}
	if s.net != nil {
		_ = s.net.Release()
	}
}

// server returns a server by its short name or servername, or nil if the site has none.
func (s *site) server(name string) *server {
	for _, n := range s.servers {
		if n.Name == name || n.Server == name {
			return n
		}
	}
	return nil
}

// murderctl runs a command at a coordinator that works. It returns the output, and the error messages.
func (s *site) murderctl(args ...string) (out, messages string, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), s.commandLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(s.bin, "murderctl"), append([]string{"--addr", s.cluster.Addr(s.working(coordinators), "admin")}, args...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	return stdout.String(), stderr.String(), err == nil
}

// query decodes a command's JSON. The exit code is ignored, because some commands use it to report problems.
func query[T any](s *site, args ...string) (result T, err error) {
	out, messages, _ := s.murderctl(append(args, "-o", "json")...)
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		return result, fmt.Errorf("murderctl %s: %w: %s", strings.Join(args, " "), err, messages)
	}
	return result, nil
}

// record is the map's entry for a mailbox.
type record struct{ state, server string }

// records returns the map by internal names.
func (s *site) records() map[string]record {
	var out, messages string
	if !await(finalLimit, func() (ok bool) {
		out, messages, ok = s.murderctl("mailbox", "list", "--consistent", "-o", "plain")
		return ok
	}) {
		fail(brokenTest, "the map cannot be read: "+messages)
	}
	all := map[string]record{}
	for line := range strings.Lines(out) {
		if f := strings.Split(line, "\t"); len(f) >= 3 {
			all[f[0]] = record{f[1], f[2]}
		}
	}
	return all
}

// pair is a line of murderctl backend replica list.
type pair struct {
	Backend, Replica, State string
	Job                     *struct{ Finished bool }
	Lag                     struct{ Restored bool }
	Sync                    string
	Protected               bool
	UnprotectedReason       string `json:"unprotected_reason"`
	Protection              struct{ Status, Cause string }
	Acknowledged            *verdict
}

func (p pair) synchronous() bool { return p.Sync == "prefer" || p.Sync == "require" }

func (s *site) pairs() (all []pair) {
	var err error
	if !await(finalLimit, func() bool { all, err = query[[]pair](s, "backend", "replica", "list"); return err == nil }) {
		must(err)
	}
	return all
}

// role returns whether a server is fenced or has returned, and otherwise its replica, if it has one.
func (s *site) role(n *server) (failedOver bool, replica *server) {
	for _, p := range s.pairs() {
		if p.Backend == n.Server && p.State != "active" {
			return true, nil
		} else if p.Backend == n.Server {
			return false, s.server(p.Replica)
		}
	}
	return false, nil
}

var messageFile = regexp.MustCompile(`/\d+\.$`)

// onDisk returns the messages of which a server has a file. It works whether Cyrus runs or not, and includes expunged ones.
func (n *server) onDisk() map[string]bool {
	found := map[string]bool{}
	for id := range n.files() {
		found[id] = true
	}
	return found
}

// files returns the paths of each message's files.
func (n *server) files() map[string][]string {
	found := map[string][]string{}
	for _, partition := range []string{"spool", "archive"} {
		must(filepath.WalkDir(filepath.Join(n.Dir(), partition), func(path string, _ fs.DirEntry, err error) error {
			if err == nil && messageFile.MatchString(path) {
				var text []byte
				text, err = os.ReadFile(path)
				if id := subject.FindSubmatch(text); id != nil {
					found[string(id[1])] = append(found[string(id[1])], path)
				}
			}
			if errors.Is(err, fs.ErrNotExist) { // Cyrus is at work
				return nil
			}
			return err
		}))
	}
	return found
}
