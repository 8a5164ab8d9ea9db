package lead

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/replica"
	"murder/cluster/peer/transport"
	"murder/fsm"
)

// CallLimit is how long a call of the library may take that changes something in the cluster.
const CallLimit = 10 * time.Second

// Host is the node that leads, as far as the work of a term needs it.
type Host struct {
	ID       string
	Raft     *raft.Raft
	Copy     *replica.Replica
	Links    *transport.LinkSet
	Notifier *commit.Notifier
	Log      *slog.Logger
	Now      func() time.Time // the wall clock
	Spawn    func(func())     // runs what may outlive the term, and not the node
	Stopped  <-chan struct{}  // closed when raft has stopped

	// Majority returns the digest that a majority of the voters had at an index, "" if none is known; split reports that
	// two of them had different ones.
	Majority func(ctx context.Context, index uint64) (right string, split bool)
	// Observe hears how many commands an entry had that was decided and how long that took, Unconfirmed of a round of
	// reads that no majority answered in time.
	Observe     func(commands int, dur time.Duration)
	Unconfirmed func()

	FirstIndex func() (uint64, error) // of the log
	// Unstick hands the lead over because a voter gets no entries from this leader, or none can connect to it.
	Unstick func(context.Context)

	Heartbeat        time.Duration
	Tick, Checkpoint time.Duration        // of leases, and between two statements of the digest
	Longer           func() time.Duration // for tests: how much longer than it has the node has led
}

// Term is what a node does while it leads, from its first own entry on.
type Term struct {
	Host
	Number  uint64
	Batcher *commit.Batcher // for writes
	Reader  *commit.Reader  // for linearizable reads
	Gate    Gate            // stands before both while a Cyrus Murder is taken over, else nil
	// The lease clock of this term: where it stood, and when that was on this machine's own
	// monotonic clock. No wall clock takes part, and the time without a leader does not count.
	clock0 uint64
	begun  time.Time

	work    context.Context // until End
	stop    context.CancelFunc
	running sync.WaitGroup
	broken  chan error // capacity 1: why this leader must not go on
	stated  uint64     // index of the last statement of the digest

	mu        sync.Mutex
	positions map[string]Position
	lastReads map[string]time.Time // by coordinator
}

// Gate takes what others want to write and to read before the log does.
type Gate interface {
	Submit(*commit.Unit) error
	Read(commit.PendingRead) error
}

// Submit takes a unit of whoever writes.
func (t *Term) Submit(u *commit.Unit) error {
	if t.Gate != nil {
		return t.Gate.Submit(u)
	}
	return t.Batcher.Submit(u)
}

// Read takes a linearizable read.
func (t *Term) Read(r commit.PendingRead) error {
	if t.Gate != nil {
		return t.Gate.Read(r)
	}
	return t.Reader.Read(r)
}

// Index is Read for who can wait.
func (t *Term) Index(ctx context.Context) (uint64, error) {
	if t.Gate == nil {
		return t.Reader.Index(ctx)
	}
	type answer struct {
		index uint64
		err   error
	}
	c := make(chan answer, 1)
	if err := t.Gate.Read(commit.PendingRead{Done: func(i uint64, err error) { c <- answer{i, err} }}); err != nil {
		return 0, err
	}
	select {
	case a := <-c:
		return a.index, a.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// Vouched is Read for a voter that was in a term when it had the read. It answers at once, or not at all.
func (t *Term) Vouched(by string, term uint64) (index uint64, ok bool) {
	if t.Gate != nil {
		return 0, false
	}
	return t.Reader.Vouched(by, term)
}

// RecordRead must precede each read barrier that the leader serves to another coordinator.
func (t *Term) RecordRead(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lastReads == nil {
		t.lastReads = map[string]time.Time{}
	}
	t.lastReads[node] = time.Now()
}

// SinceRead returns the least age of any read barrier that a coordinator has passed in this term or before. One that an earlier
// leader has served began before this leader's election.
func (t *Term) SinceRead(node string) time.Duration {
	if node == t.ID {
		return 0
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(cmp.Or(t.lastReads[node], t.begun))
}

// Begin takes up the term in which a node was elected: it applies all entries of earlier terms and writes the first of
// its own. The term lasts until End, at most as long as ctx.
func Begin(ctx context.Context, h Host) (*Term, error) {
	t := &Term{Host: h, Number: h.Raft.CurrentTerm(), broken: make(chan error, 1), positions: make(map[string]Position)}
	if h.Copy.Diverged() {
		return nil, replica.ErrDiverged
	}
	// Everything of earlier terms is applied here before anything is decided.
	begin, cancel := context.WithTimeout(ctx, CallLimit)
	defer cancel()
	if err := Await(begin, h.Raft.Barrier(0)); err != nil {
		return nil, fmt.Errorf("waiting for entries of earlier terms: %w", err)
	}
	t.clock0, t.begun = h.Copy.Clock(), time.Now()
	t.work, t.stop = context.WithCancel(ctx)
	t.Batcher = commit.NewBatcher(func(entry []byte) raft.ApplyFuture { return h.Raft.Apply(entry, 0) }, t.LeaseClock)
	t.Batcher.Notify, t.Batcher.Committed, t.Batcher.Observe, t.Batcher.Dead = h.Notifier.Now, h.Notifier.Soon, h.Observe, h.Stopped
	t.Reader = t.newReader()
	h.Notifier.Begin(t.Number)
	t.Go(t.Batcher.Run)
	if _, err := t.Do(begin, fsm.NewTerm{Term: t.Number, Leader: h.ID}); err != nil {
		t.End()
		return nil, fmt.Errorf("first entry of the term: %w", err)
	}
	return t, nil
}

// Serve begins to answer reads, and keeps the time of leases.
func (t *Term) Serve() {
	t.Go(t.Reader.Run)
	t.Go(t.keepTime)
}

// Go does a part of the work until the term ends.
func (t *Term) Go(part func(context.Context)) { t.running.Go(func() { part(t.work) }) }

// End stops all work of the term and waits for it.
func (t *Term) End() {
	t.stop()
	t.running.Wait()
	t.Notifier.End()
}

// Since is the term as it would be had it begun at another time, and had nobody been heard of: for tests.
func (t *Term) Since(begun time.Time) *Term {
	return &Term{Host: t.Host, Number: t.Number, Batcher: t.Batcher, Reader: t.Reader, clock0: t.clock0, begun: begun,
		work: t.work, broken: t.broken, positions: make(map[string]Position)}
}

// Broken says why this leader must not go on.
func (t *Term) Broken() <-chan error { return t.broken }

// GiveUp ends the term from within.
func (t *Term) GiveUp(err error) {
	select {
	case t.broken <- err:
	default:
	}
}

// LeaseClock is the stamp of the next batch.
func (t *Term) LeaseClock() uint64 {
	led := time.Since(t.begun)
	if f := t.Longer; f != nil {
		led += f()
	}
	return t.clock0 + uint64(led.Milliseconds())
}

// Do proposes a command that is harmless when repeated.
func (t *Term) Do(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	type answer struct {
		results []fsm.Result
		err     error
	}
	ch := make(chan answer, 1)
	u := commit.NewUnit("", fsm.Envelope{Command: c})
	u.Done = func(results []fsm.Result, _ uint64, err error) { ch <- answer{results, err} }
	if err := t.Batcher.Submit(u); err != nil {
		return fsm.Result{}, err
	}
	select {
	case a := <-ch:
		if a.err != nil {
			return fsm.Result{}, a.err
		}
		return a.results[0], nil
	case <-ctx.Done():
		return fsm.Result{}, ctx.Err()
	}
}

// keepTime proposes ticks while leases exist, and checkpoints when something has changed.
func (t *Term) keepTime(ctx context.Context) {
	ticks := time.NewTicker(t.Tick)
	defer ticks.Stop()
	checkpoints := time.NewTicker(t.Checkpoint)
	defer checkpoints.Stop()
	for {
		select {
		case <-ticks.C:
			t.endGone(ctx)
			if t.Copy.View().Leases() == 0 {
				continue
			}
			if _, err := t.Do(ctx, fsm.Tick{At: t.Now().Unix()}); err != nil {
				t.Log.Warn("lease tick failed", "err", err)
			}
		case <-checkpoints.C:
			err := t.checkpoint(ctx)
			switch {
			case errors.Is(err, replica.ErrDiverged):
				t.GiveUp(err)
				return
			case err != nil:
				t.Log.Warn("checkpoint failed", "err", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// Await waits for a future of the library, which knows no contexts.
func Await(ctx context.Context, f raft.Future) error {
	c := make(chan error, 1)
	go func() { c <- f.Error() }()
	select {
	case err := <-c:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
