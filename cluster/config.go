package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/storage"
	"murder/cluster/members/membership"
	"murder/cluster/migration"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/network"
)

// Config is what Open needs. Only NodeID, DataDir, Role and Listen are required.
type Config struct {
	NodeID  string // unique in the cluster for ever: letters, digits, ".", "-", "_", at most 63
	DataDir string
	Role    identity.Role
	// Listen is the address of the cluster port. Advertise is how other nodes reach it: a host name or
	// address that they can route to; empty means the address that Listen is bound to.
	Listen    string
	Advertise string
	// GossipListen is the address of the gossip port, UDP and TCP; empty for no gossip. Others reach it
	// by the host of the cluster address.
	GossipListen string
	// Services are the addresses of this node's other services, by name, for other nodes to use.
	Services map[string]string
	// Timing is "lan" (default), "lan-fast" or "wan": how soon a silent leader is replaced.
	Timing string
	// Zone is the node's failure domain, in lower case; empty for none.
	Zone string
	// Addressing is how the node maps mail addresses to mailboxes (settings.Publish); empty if it does not.
	Addressing string
	// Backends are the servers for which an agent's own identities write. It keeps them in an upgrade to version 7.
	Backends []mbox.Server
	// TieBreaker makes a coordinator hand leadership to any other voter that can take it.
	TieBreaker bool
	// Voters is how many coordinators shall vote: 1, 3 (default) or 5.
	Voters int
	// PromoteAfter is how long a new coordinator must keep up before it votes; default 10 s.
	PromoteAfter  time.Duration
	BinaryVersion string
	// AutoFinalize is when the cluster version is raised after the last node has been upgraded: a duration
	// (default "24h"), "now" or "never". The leader's counts.
	AutoFinalize string
	// CleanupDeadServers removes nodes that have been silent for long, under conditions (membership/dead_nodes.go).
	CleanupDeadServers bool
	// Bootstrap lets a node that is no member yet find or make its cluster by itself.
	Bootstrap Bootstrap
	Logger    *slog.Logger
	Metrics   prometheus.Registerer // nil: no metrics

	// Snapshots of the copy: taken every SnapshotInterval (default 60 s) if SnapshotThreshold entries
	// (default 8192) have been added; TrailingLogs entries (default 32768) stay in the log.
	SnapshotInterval  time.Duration
	SnapshotThreshold uint64
	TrailingLogs      uint64

	// Findings are what this process has to say to an operator beyond the cluster; part of Status. It
	// must not block.
	Findings func() []admin.Finding
	// Serving says whether this process takes clients, or still has some that finish what they are doing; part of
	// Status.
	Serving func() bool
	// Register adds services to the node (package service). Open calls it once, before the node starts.
	Register func(*service.Host, *backends.Registry)
	// Exit ends the process after a fatal error; nil means os.Exit.
	Exit func(code int)
	// Network carries all connections except gossip's.
	Network *network.Network
	// AuthorizedBackends are the backends that this node's MUPDATE identities and peer rules name.
	AuthorizedBackends []mbox.Server
	// Migration is how a coordinator reaches the MUPDATE master that the site had before; nil without one.
	Migration *migration.Config

	finalizeAfter time.Duration // AutoFinalize; negative for never
	hooks         hooks
}

// hooks are for tests of this package.
type hooks struct {
	exit func(code int, reason string)
	wrap func(storage.LogAndStable) storage.LogAndStable
	// transport and submit are put between raft, and the proposer, and what carries their messages.
	transport func(raftTransport) raftTransport
	submit    func(commit.Submitter) commit.Submitter
	outOfTurn bool          // heartbeats are taken as the library has it, beside its main loop
	tick      time.Duration // lease ticks
	space     func(dir string) storage.Space

	gossip func(*memberlist.Config)

	spaceInterval time.Duration
	noBallast     bool
	pacedAs       int // pace as if there were so many learners

	deadCoordinator, deadLearner time.Duration
	first                        uint32 // cluster version of a new cluster
	clockNow                     func() time.Time
	tryWrite                     func(context.Context, *raft.Raft) error
	begin                        func() error // of a reign
	wire                         int          // version of the frames
	checkpoint                   time.Duration
	led                          func() time.Duration // how much longer than it has a leader has led
	alter                        func([]byte) []byte  // what the copy applies
}

type timing struct {
	heartbeat, lease, commit time.Duration
	silence                  time.Duration // a link without any sign of life is given up
}

var timings = map[string]timing{
	"lan":      {500 * time.Millisecond, 250 * time.Millisecond, 200 * time.Millisecond, 3 * time.Second},
	"lan-fast": {300 * time.Millisecond, 150 * time.Millisecond, 200 * time.Millisecond, 3 * time.Second},
	"wan":      {2 * time.Second, time.Second, 500 * time.Millisecond, 6 * time.Second},
}

// complete checks a configuration and fills in the defaults.
func (c *Config) complete() error {
	switch {
	case !identity.ValidID(c.NodeID):
		return fmt.Errorf("node id %q: use 1 to 63 letters, digits, dots, hyphens and underscores, starting with a letter or digit", c.NodeID)
	case c.DataDir == "":
		return errors.New("data directory is not set")
	case c.Listen == "":
		return errors.New("address of the cluster port is not set")
	}
	switch c.Role {
	case identity.Coordinator, identity.Frontend, identity.Both, identity.Agent:
	default:
		return fmt.Errorf("role %q: want coordinator, frontend, both or agent", c.Role)
	}
	if c.Timing == "" {
		c.Timing = "lan"
	}
	if _, ok := timings[c.Timing]; !ok {
		return fmt.Errorf("timing %q: want lan, lan-fast or wan", c.Timing)
	}
	switch c.Voters {
	case 0:
		c.Voters = 3
	case 1, 3, 5:
	default:
		return fmt.Errorf("voters %d: want 1, 3 or 5", c.Voters)
	}
	var err error
	if c.finalizeAfter, err = c.autoFinalize(); err != nil {
		return err
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	setDefault(&c.PromoteAfter, 10*time.Second)
	setDefault(&c.SnapshotInterval, 60*time.Second)
	setDefault(&c.SnapshotThreshold, 8192)
	setDefault(&c.TrailingLogs, 32768)
	setDefault(&c.hooks.tick, 5*time.Second)
	setDefault(&c.hooks.wire, transport.WireVersion)
	setDefault(&c.hooks.checkpoint, 60*time.Second)
	setDefault(&c.hooks.spaceInterval, spaceInterval)
	setDefault(&c.hooks.first, maxCluster)
	setDefault(&c.hooks.deadCoordinator, membership.DeadCoordinator)
	setDefault(&c.hooks.deadLearner, membership.DeadLearner)
	if c.hooks.tryWrite == nil {
		c.hooks.tryWrite = tryWrite
	}
	if c.Exit == nil {
		c.Exit = os.Exit
	}
	if c.hooks.exit == nil {
		c.hooks.exit = func(code int, _ string) { c.Exit(code) }
	}
	return nil
}

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

// dataDir is what storage needs to know.
func (c *Config) dataDir() *storage.DataDir {
	return &storage.DataDir{Node: c.NodeID, Path: c.DataDir, Log: c.Logger, Library: newHCLog(c.Logger, "snapshot"), Exit: c.hooks.exit,
		Wrap: c.hooks.wrap, SpaceOf: c.hooks.space, NoBallast: c.hooks.noBallast}
}

// rules are what is configured about members.
func (c *Config) rules() membership.Rules {
	return membership.Rules{
		Voters: c.Voters, PromoteAfter: c.PromoteAfter, FinalizeAfter: c.finalizeAfter, LeastVersion: min(fsm.VersionServing, c.hooks.first),
		CleanupDeadServers: c.CleanupDeadServers, DeadCoordinator: c.hooks.deadCoordinator, DeadLearner: c.hooks.deadLearner,
	}
}

// raftConfig translates a configuration into the library's.
func (c *Config) raftConfig() *raft.Config {
	t := timings[c.Timing]
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.NodeID)
	rc.HeartbeatTimeout, rc.ElectionTimeout = t.heartbeat, t.heartbeat
	// The lease bounds how long an old and a new leader can both think that they lead.
	rc.LeaderLeaseTimeout = t.lease
	// Whoever waits to hear of a commit is told by commit.Notifier.
	rc.CommitTimeout = t.commit
	rc.BatchApplyCh = true
	// Requests do not overlap: a node behind a round trip of 200 ms gets a thousand entries a second, more than are made. A
	// learner keeps what may be sent twice: storage.LearnerTrailing.
	rc.MaxAppendEntries = maxAppendEntries
	rc.SnapshotInterval = c.SnapshotInterval
	rc.SnapshotThreshold = c.SnapshotThreshold
	rc.TrailingLogs = c.TrailingLogs
	// A removed node stays up to say so.
	rc.ShutdownOnRemove = false
	rc.NoLegacyTelemetry = true
	rc.Logger = newHCLog(c.Logger, "raft")
	return rc
}
