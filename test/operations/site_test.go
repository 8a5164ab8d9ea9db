//go:build cyrus || sim

package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	password = "labpass"
	keep     = 2 * time.Second // move.keep
	// stepLimit is how long a step waits for anything. A step that gives up has an unknown outcome, which is no failure.
	stepLimit = 15 * time.Second
)

// site is a cluster before two to four Cyrus servers. The option hosts decides its size.
type site struct {
	config   config
	platform platform
	cluster  nodes
	servers  []*server
	network  links           // nil with hosts=one
	faults   map[string]step // by host
	began    time.Time
	log      strings.Builder
	legacy   bool // mailbox_legacy_dirs
	mail
	objects        objects
	savedMap       *savedMap
	mapRestored    bool
	reuseForgotten bool           // the history has lost the reuse of a name that a replica may have missed
	setAside       []string       // see noteSetAside
	earlierInboxes int            // how many the operator has renamed
	advice         []advice       // of the last command, if it has failed
	retries        map[string]int // by move
	locked         map[string]bool
	watched        *watchedMove
	crashAfter     int // see crashAt

	backupDir string // "" without mail backups
	backups   []*mailBackup

	commandLimit time.Duration // for murderctl
}

// server is a machine with Cyrus.
type server struct {
	machine
	Name   string // be1
	Server string // its servername
	Host   string // its address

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

	messagesBeforeLoss int // how many the site had when lostData was last set
}

func (n *server) addr(port int) string { return net.JoinHostPort(n.Host, strconv.Itoa(port)) }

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
	s.platform.create(s)
	s.legacy = !s.config.is("layout", "current")
	for _, n := range s.servers {
		n.conf, n.authname, n.password = append(n.conf, s.imapdConf()...), n.Name, password
		if s.config.hasHosts() {
			s.platform.install(s, n)
			must(s.register(n))
		}
		s.configure(n)
	}
	s.platform.startServers()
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
	if s.backupDir != "" {
		s.mustOperate("backup", "mail", "init")
	}
	if s.config.is("layout", "upgraded") {
		s.legacy = false
		for _, n := range s.servers {
			s.configure(n)
		}
	}
}

func (s *site) imapdConf() []string {
	lines := []string{"delete_mode: " + s.config.get("delete"), "expunge_mode: " + s.config.get("expunge"),
		"conversations: " + s.config.get("conversations")}
	if s.config.is("domains", "yes") {
		lines = append(lines, "virtdomains: userid", "defaultdomain: rig.test")
	}
	return lines
}

// configure writes a server's imapd.conf.
func (s *site) configure(n *server) {
	legacy := fmt.Sprint("mailbox_legacy_dirs: ", s.legacy)
	syncConf := strings.NewReplacer("MUPDATE_AUTHNAME", n.authname, "MUPDATE_PASSWORD", n.password).Replace(strings.Join(n.syncConf, "\n"))
	lines := append(slices.Clone(n.conf), syncConf, legacy)
	if n.muted {
		lines = append(lines, "lmtp_sync_log: no") // the prefix is the service's name in cyrus.conf
	}
	n.setConf(lines, n.up())
}

func (s *site) close() {
	for _, n := range s.servers {
		n.endSync()
	}
	s.platform.close()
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
	return s.platform.murderctl(ctx, s.working(coordinators), args)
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
	Job                     *pairJob
	Lag                     lag
	Sync                    string
	Protected               bool
	UnprotectedReason       string `json:"unprotected_reason"`
	Protection              struct{ Status, Cause string }
	Acknowledged            *verdict
}

type pairJob struct {
	Finished bool
	Step     string
}

type lag struct {
	Restored     bool
	BackendError string `json:"backend_error"`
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

// onDisk returns the messages of which a server has a file. It works whether Cyrus runs or not, and includes expunged ones.
func (n *server) onDisk() map[string]bool {
	found := map[string]bool{}
	for id := range n.files() {
		found[id] = true
	}
	return found
}

// home returns the server that the map has for a user, or nil.
func (s *site) home(user string) *server { return s.server(s.records()[s.internalName(user)].server) }
