package migration

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/replica"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// Host is the leader's term, as far as a migration needs it.
type Host struct {
	Copy *replica.Replica
	Log  *slog.Logger
	Now  func() time.Time // the wall clock
	// Lease is how long the voters' word counts that this node leads: less than they wait before they elect another.
	Lease time.Duration
	// Submit puts a unit into the log, Read asks for a linearizable read, Notify tells another node what is committed.
	Submit func(*commit.Unit) error
	Read   func(commit.PendingRead) error
	Notify func(node string, index uint64)
	// Without names the coordinators whose configuration has no old master, Backends those that are known by name.
	Without  func() []string
	Backends func() []mbox.Server
	// Frontends says which Cyrus frontends follow this cluster.
	Frontends func(ctx context.Context, names []string) []admin.MigrationFrontend
	// SignOns says how backends sign on here; the rest of what it returns is empty.
	SignOns func(context.Context) []admin.MigrationBackend
}

// Gate stands before the log of a leader: who writes or reads comes here first. What happens to a write depends on the
// phase. While the phase changes, writes wait.
type Gate struct {
	Host
	old      Old
	patience time.Duration   // of who waits for the master
	quiet    time.Duration   // without direct writes
	ctx      context.Context // of the term, set by Run

	changing chan struct{} // a slot: one changes the phase at a time

	mu      sync.Mutex
	phase   Phase
	stopped error     // why nothing is taken any more
	mandate time.Time // when this node has last led for certain
	holding bool
	held    []*commit.Unit
	under   int           // units under way
	rested  chan struct{} // closed when there are none, while writes are held

	follower
	leader
	tally
	frontends
	signOns
}

// maxHeld is how many units wait at most, while the phase changes or for the master.
const maxHeld = 8192

// New makes the gate of a term. It does nothing before Run.
func New(h Host, c Config) *Gate {
	g := &Gate{Host: h, old: c.Old, patience: c.Patience, quiet: c.Quiet, phase: PhaseOf(h.Copy.View()), changing: make(chan struct{}, 1)}
	if g.patience == 0 {
		g.patience = waitForOld
	}
	if g.quiet == 0 {
		g.quiet = directQuiet
	}
	g.follower.init()
	g.leader.init()
	g.began = h.Copy.View().Index()
	g.tally.init()
	g.names, g.admits = c.Frontends, c.Admits
	return g
}

// Run does the work of the phases until ctx ends.
func (g *Gate) Run(ctx context.Context) {
	var wg sync.WaitGroup
	g.mu.Lock()
	g.ctx = ctx
	g.line, g.cutLine = context.WithCancel(ctx)
	g.mu.Unlock()
	close(g.running)
	wg.Go(func() { g.keepStream(ctx) })
	wg.Go(func() { g.keepRows(ctx) })
	wg.Go(func() { g.keepRounds(ctx) })
	wg.Go(func() { g.keepDebts(ctx) })
	wg.Go(func() { g.keepDirect(ctx) })
	wg.Go(func() { g.keepFrontends(ctx) })
	wg.Go(func() { g.keepSignOns(ctx) })
	<-ctx.Done()
	g.stop(outcome.NotProposed("this node is no longer the leader"))
	wg.Wait()
	g.passing.Wait()
}

// stop fails what waits.
func (g *Gate) stop(reason error) {
	g.mu.Lock()
	held := g.held
	g.stopped, g.held = reason, nil
	g.mu.Unlock()
	for _, u := range held {
		u.Done(nil, 0, reason)
	}
	g.endRounds(reason)
}

// Submit takes a unit, as commit.Batcher does.
func (g *Gate) Submit(u *commit.Unit) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.stopped != nil:
		return g.stopped
	case len(g.held) >= maxHeld, g.under >= maxHeld:
		return &outcome.Failure{Class: outcome.ClassBusy, Text: "too many writes are waiting for a phase change or for the old master"}
	case g.holding:
		g.held = append(g.held, u)
		return nil
	}
	return g.start(u)
}

// start is called with mu held.
func (g *Gate) start(u *commit.Unit) error {
	done := u.Done
	u.Done = func(results []fsm.Result, index uint64, err error) {
		g.ended()
		done(results, index, err)
	}
	var writes []mbox.Write
	if g.phase.Decides() {
		writes = writesOf(u)
	}
	var err error
	g.under++
	switch {
	case len(writes) == 0:
		err = g.Host.Submit(u)
	case g.phase.Name == admin.PhaseFollow && !mayPass(g.Copy.View(), u, writes):
		err = outcome.Refuse("agent %s writes only for its own backend: run murderctl doctor", u.From)
	case g.phase.Name == admin.PhaseFollow:
		g.pass(u, writes)
	default:
		err = g.decide(u, writes)
	}
	if err != nil {
		u.Done = done
		g.endedLocked()
	}
	return err
}

// mayPass checks a learner's writes that the old master decides, because the state machine will not see their sender.
func mayPass(v *fsm.View, u *commit.Unit, writes []mbox.Write) bool {
	return !u.Learner || !slices.ContainsFunc(writes, func(w mbox.Write) bool { return !v.MayPassOn(u.From, w) })
}

func (g *Gate) ended() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endedLocked()
}

func (g *Gate) endedLocked() {
	if g.under--; g.under == 0 && g.rested != nil {
		close(g.rested)
		g.rested = nil
	}
}

// hold lets new writes wait, and returns when none is under way.
func (g *Gate) hold(ctx context.Context) error {
	g.mu.Lock()
	g.holding = true
	if g.under == 0 {
		g.mu.Unlock()
		return nil
	}
	rested := make(chan struct{})
	g.rested = rested
	g.mu.Unlock()
	select {
	case <-rested:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// letGo lets writes go on, in their order, under the phase that now is.
func (g *Gate) letGo() {
	type failure struct {
		*commit.Unit
		err error
	}
	var failed []failure
	g.mu.Lock()
	held := g.held
	g.holding, g.held, g.rested = false, nil, nil
	for _, u := range held {
		if err := g.start(u); err != nil {
			failed = append(failed, failure{u, err})
		}
	}
	g.mu.Unlock()
	for _, f := range failed {
		f.Done(nil, 0, f.err)
	}
}

// Phase says who decides.
func (g *Gate) Phase() Phase {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.phase
}

// writesOf decodes a unit of mailbox writes; anything else gives none.
func writesOf(u *commit.Unit) []mbox.Write {
	writes := make([]mbox.Write, 0, len(u.Cmds))
	for _, c := range u.Cmds {
		e, _, err := fsm.DecodeEnvelope(c)
		w, ok := e.Command.(fsm.MailboxWrite)
		if err != nil || !ok {
			return nil
		}
		writes = append(writes, w.Write)
	}
	return writes
}
