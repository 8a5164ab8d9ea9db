package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/compare"
	"murder/cluster/consensus/replica"
	"murder/cluster/consensus/storage"
	"murder/cluster/members/bootstrap"
	"murder/cluster/members/clone"
	"murder/cluster/members/election"
	"murder/cluster/members/handover"
	"murder/cluster/members/jointoken"
	"murder/cluster/members/membership"
	"murder/cluster/members/pki"
	"murder/cluster/members/rollback"
	"murder/cluster/migration"
	"murder/cluster/operator"
	"murder/cluster/peer/gossip"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// Versions of the cluster that this binary can take part in.
const (
	minCluster = fsm.MinVersion
	maxCluster = fsm.MaxVersion
)

// Node is this process's part in a cluster. All methods may be called from any goroutine.
type Node struct {
	cfg    Config
	timing timing
	log    *slog.Logger

	dir  *storage.DataDir
	port *transport.Port
	*operator.Operator
	*membership.Client
	*jointoken.Issuer
	admin.Rotator
	replica  *replica.Replica
	self     transport.Self
	links    *transport.LinkSet
	proposer *commit.Proposer
	metrics  *metrics
	notifier *commit.Notifier
	copies   *compare.Copies

	host      *service.Host
	backends  *backends.Registry
	pki       *pki.Manager
	migration *migration.Service
	election  *election.Watcher
	handover  *handover.Service
	acks      *rollback.Detector
	clones    *clone.Guard

	mu      sync.Mutex // becoming a member, and stopping
	stopped bool
	engine  atomic.Pointer[engine] // nil until the node is a member
	gossip  atomic.Pointer[gossip.Gossip]
	leading atomic.Pointer[membership.Members] // nil unless this node leads and has begun its work

	synced   atomic.Bool
	draining atomic.Bool            // no longer ready, or about to be
	idle     atomic.Bool            // drained: it takes no clients
	spaceLow atomic.Bool            // the disk is nearly full
	standing chan struct{}          // a slot: one changes the two above at a time
	backups  chan struct{}          // slots
	refusal  atomic.Pointer[string] // why the cluster does not want this node, for its operator
	origin   provenance
	stall    replica.Stall
	sought   atomic.Pointer[leaderHint]
	boot     *bootstrap.Node

	impatient moment // until when sending entries gives up at once
	pulse     moment // last round of keepPulse
	unstuck   moment // last transfer because of a stuck voter
	stoodIn   moment // when this node last stood in for a leader
	reach     reach
	pacer     pacer
	pace      pace

	leaderMu      sync.Mutex
	leaderChanged chan struct{} // closed and replaced
	leaderSince   time.Time     // of the last change

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// engine is what exists once the node is a member.
type engine struct {
	identity  *identity.Identity
	keys      *identity.Keys
	feed      feed
	*raftFeed // the same, for what only voters do; nil if the copy comes from another feed

	standing     atomic.Pointer[standing] // never nil
	startVersion uint32                   // of the cluster, as remembered from the last run
}

type leaderHint struct {
	node, addr string
}

// Open binds the cluster port and, if the data directory holds a membership, takes it up again. A
// node without one waits for Init or Join.
func Open(cfg Config) (*Node, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	id, err := identity.Read(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if id != nil {
		if err := id.Check(cfg.DataDir, cfg.NodeID, cfg.Role); err != nil {
			return nil, err
		}
		if id.Damaged != "" {
			return nil, cfg.dataDir().Damaged("%s", id.Damaged)
		}
		if id.CloneOf != "" {
			return nil, &clone.Error{Node: id.NodeID, DataDir: cfg.DataDir, Original: id.CloneOf}
		}
		if v := id.ClusterVersion; v != 0 {
			if err := cfg.checkVersion(v); err != nil {
				return nil, err
			}
		}
	}
	p, err := transport.Listen(cfg.Listen, cfg.Advertise, newOnce(cfg.Logger), cfg.Network)
	if err != nil {
		return nil, err
	}
	cfg.Logger = cfg.Logger.With("node", cfg.NodeID)
	n := &Node{cfg: cfg, timing: timings[cfg.Timing], log: newOnce(cfg.Logger), dir: cfg.dataDir(), port: p, leaderChanged: make(chan struct{}), leaderSince: time.Now()}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.standing, n.backups = make(chan struct{}, 1), make(chan struct{}, maxBackups)
	n.replica = replica.New(n.log, cfg.hooks.exit)
	n.replica.Admits, n.replica.Alter, n.replica.Whole = cfg.checkVersion, cfg.hooks.alter, n.synced.Load
	n.self = transport.Self{Node: cfg.NodeID, Wire: cfg.hooks.wire, Silence: n.timing.silence, Beat: n.beat}
	n.links = transport.NewLinkSet(p, n.self)
	n.boot = newBootstrap(n)
	n.proposer = commit.NewProposer(cfg.NodeID)
	n.proposer.Submit, n.proposer.Pause = n.attempt, n.pause
	if cfg.hooks.submit != nil {
		n.proposer.Submit = cfg.hooks.submit(n.attempt)
	}
	n.Operator = operator.New(cfg.NodeID, n, n.propose, n.now, cfg.Logger)
	n.registerServices()
	n.metrics = newMetrics(cfg.Metrics, n.log, (*gauges)(n), n.host.Services())
	n.replica.Persisted = func(dur time.Duration) { n.metrics.snapshots.Observe(dur.Seconds()) }
	n.replica.Restored = func(dur time.Duration) { n.metrics.restored.Set(dur.Seconds()) }
	n.notifier = newNotifier(n)
	n.copies = newCopies(n)
	n.proposer.Retry, n.proposer.Repeated = n.metrics.retries.Inc, n.metrics.repeats.Inc
	p.Admit, p.Meet, p.Accept, p.Find = n.admit, n.noteEpoch, n.serve, n.find
	p.MeetLearner = learnerEpochs(n)
	p.Tunnels = agentTunnels{cfg.NodeID, n.State}
	if err := cfg.Bootstrap.Check(cfg.Role, p.Advertise); err != nil {
		p.Close()
		return nil, err
	}
	if cfg.Bootstrap.Expect > 0 && cfg.Role.Member() == identity.Coordinator {
		if p.Boot, err = bootstrap.ServerConfig(n.now()); err != nil {
			p.Close()
			return nil, err
		}
	}
	id, err = discardIfEvicted(n, id)
	if err != nil {
		p.Close()
		return nil, err
	}
	p.Start()
	n.pulse.set(time.Now())
	n.wg.Go(n.keepPulse)
	if id == nil {
		n.wg.Go(func() { n.boot.Run(n.ctx) })
	}
	if id != nil {
		if err := n.start(id, func() error { return refuseClone(n, id) }); err != nil {
			n.Shutdown(context.Background())
			return nil, err
		}
	}
	return n, nil
}

// Address is the cluster address that other nodes use.
func (n *Node) Address() string { return n.port.Advertise }

// start takes up a membership: the identity and keys are in the data directory. check has the last word before raft starts.
func (n *Node) start(id *identity.Identity, check func() error) error {
	self := identity.Member{Cluster: id.ClusterID, Node: id.NodeID, Role: id.Role}
	k, err := identity.ReadKeys(n.cfg.DataDir, self, n.now)
	if err != nil {
		return err
	}
	if id.Role == identity.Coordinator {
		if err := n.pki.Load(); err != nil {
			return err
		}
		if err := n.dir.CheckLogFile(); err != nil {
			return err
		}
	}
	n.port.Epoch.Store(id.Epoch)
	n.port.RecoveredAt = id.RecoveredAt
	k.Known = func(id string) bool {
		known := false
		if e := n.engine.Load(); e != nil {
			for _, s := range e.feed.servers() {
				known = known || string(s.ID) == id
			}
		}
		return known
	}
	k.Admission = func(id string) uint64 { return membership.Admission(n.State(), id) }
	k.Registered = func() identity.Pins { return membership.Pins(n.State()) }
	n.port.Keys.Store(k)
	f, err := n.openRaft(id.Role, check)
	if err != nil {
		return err
	}
	if id.Diverged && n.replica.Recall(id.Judged, id.DivergedAt) {
		n.log.Error(replica.ErrDiverged.Error(), "hint", replica.DivergedHint)
	}
	if heard := n.port.Epoch.Load(); heard > id.Epoch { // from a leader that connected while this node was starting
		id.Epoch = heard
		if err := id.Write(n.cfg.DataDir); err != nil {
			n.log.Warn("saving the epoch failed", "err", err)
		}
	}
	e := &engine{identity: id, keys: k, feed: f, raftFeed: f, startVersion: id.ClusterVersion}
	e.standing.Store(&standing{probationEnds: id.ProbationEnds, claimedBy: id.ClaimedBy})
	index, _ := n.replica.Applied()
	if epoch := epochOf(n.State()); epoch < id.Epoch {
		n.origin.doubt(id.Role, epoch, index)
	}
	if index > 0 {
		n.synced.Store(true) // a snapshot of an earlier run: old, perhaps, but whole
	}
	n.engine.Store(e)
	keys, err := gossip.ReadKeys(n.cfg.DataDir)
	if err == nil {
		err = n.startGossip(e, keys)
	}
	if err != nil {
		n.log.Warn("cannot start gossip", "err", err)
	}
	n.wg.Go(func() { n.watchLeader(e) })
	n.wg.Go(func() { n.keepUp(e) })
	n.wg.Go(func() { n.watchSpace(e) })
	if id.Role == identity.Coordinator {
		n.wg.Go(func() { n.watchLeadership(e) })
	}
	for _, s := range n.host.Services() {
		if s.Run == nil {
			continue
		}
		n.host.Go(func(ctx context.Context) {
			if n.host.AwaitVersion(ctx, s) {
				s.Run(ctx)
			}
		})
	}
	n.log.Info("member of cluster", "cluster", id.ClusterID, "role", string(id.Role), "address", n.port.Advertise)
	return nil
}

// Shutdown hands leadership over if this node leads, waits until another leader is known, and stops.
// It gives up waiting when ctx ends, and stops all the same. The node stays a member.
func (n *Node) Shutdown(ctx context.Context) error {
	n.draining.Store(true)
	n.mu.Lock()
	if n.stopped {
		n.mu.Unlock()
		return nil
	}
	n.stopped = true
	n.mu.Unlock()
	e := n.engine.Load()
	if e != nil {
		if err := n.StandDown(ctx); err != nil {
			n.log.Warn("stopping although no other node has become the leader", "err", err)
		}
		n.rememberJudgement(e)
		saveAddresses(n, e)
		if e.identity.Role != identity.Coordinator && n.synced.Load() {
			// So that the next start has something to begin with.
			if err := e.feed.keep(); err != nil {
				n.log.Warn("final snapshot failed", "err", err)
			}
		}
	}
	return n.halt()
}

// halt stops at once, as far as a process can without ending.
func (n *Node) halt() error {
	n.cancel()
	n.links.Close()
	var err error
	if e := n.engine.Load(); e != nil {
		err = e.feed.stop()
	}
	n.port.Close()
	n.wg.Wait()
	if e := n.engine.Load(); e != nil {
		err = errors.Join(err, e.feed.close())
	}
	n.metrics.close()
	return err
}

// View returns this node's committed copy. It costs nothing and never blocks.
func (n *Node) View() mbox.View { return n.replica.View() }

// State returns the same copy with everything else that the cluster agrees on.
func (n *Node) State() *fsm.View { return n.replica.View() }

// Changes returns what has changed after an index, in order, and the index that this leads to; the
// slice may be empty. It waits until there is something, and returns ctx's error when ctx ends first.
// mbox.ErrLagged says that so old changes are not kept: take a View and go on from its index.
func (n *Node) Changes(ctx context.Context, after uint64) ([]mbox.Change, uint64, error) {
	return n.replica.Since(ctx, after)
}

// Synced reports whether this node has held a complete copy, which may have grown old since.
func (n *Node) Synced() bool { return n.synced.Load() }

// Leader returns the id of the leader as far as this node knows.
func (n *Node) Leader() (string, bool) {
	e := n.engine.Load()
	if e == nil {
		return "", false
	}
	id, _ := e.feed.leader()
	return id, id != ""
}

// lag is how many entries the leader's copy is ahead of this one, by the leader's last sign of life.
func (n *Node) lag() (entries uint64, age time.Duration, ok bool) {
	id, known := n.Leader()
	if h := n.sought.Load(); !known && h != nil { // this node reaches a leader that does not reach it
		id = h.node
	}
	l := n.links.Peek(id)
	if l == nil {
		return 0, 0, false
	}
	b := l.Last.Load()
	if b == nil {
		return 0, 0, false
	}
	own, _ := n.replica.Applied()
	if b.Applied > own {
		entries = b.Applied - own
	}
	return entries, time.Since(b.At), true
}

// beat is what this node tells its peers each second.
func (n *Node) beat() transport.Beat {
	b := transport.Beat{Leading: n.leading.Load() != nil, Diverged: n.replica.Diverged(), Fitness: n.handover.Fitness()}
	b.Applied, _ = n.replica.Applied()
	if e := n.engine.Load(); e != nil {
		p := e.feed.place()
		b.Term, b.Last = p.term, p.last
	}
	return b
}
