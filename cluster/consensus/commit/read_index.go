package commit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/outcome"
)

// Reader answers linearizable reads for one reign without writing to any disk: it notes the commit
// index, and asks the other voters whether they still know of no later term.
//
// Why that is enough. Let t be the moment at which a round begins; all its reads have arrived before.
//
//   - What was acknowledged before t was committed by this leader, by a leader of an earlier term, or
//     by one of a later term. A reign begins when its own first entry has been applied here, so the
//     commit index that is read after t covers the first two.
//   - A leader of a later term had the votes of a majority. A voter stores a later term before it
//     gives its vote in it (the library does so in setCurrentTerm), and terms never go back, restarts
//     included. So a voter that is in this term when it answers a question that was asked after t had
//     voted for no later leader at t. A majority of such answers, this node's own among them, and any
//     majority that could have elected another leader by then have a voter in common: there was none.
//   - The voters are those of the newest configuration that this node knows. Raft changes one voter
//     at a time and begins a change only when the last is committed, so what elected a later leader
//     before t differs by one voter at most, and two such majorities still meet. If changes follow one
//     another between t and the question, a majority has stored the first of them after t, in this term.
//   - An answer counts only for the round that asked: each question has an id of its own, and each
//     round a channel of its own. A voter that still owes an answer to an earlier round is not asked.
//   - A voter that reads for itself says with its question in which term it is. That was so after its read had come, and
//     counts as its answer.
//   - No clock takes part. A leader that is stopped anywhere in a round reads the commit index before
//     it asks, or finds out that it has been replaced; stopped afterwards, it gives an index that was
//     right when the reads were under way, and the reader's copy can only be newer.
//
// Only voters are asked and counted; learners prove nothing. Raft's own VerifyLeader counts them too.
// Learners read in the same way: they ask the leader and wait for their own copy.
type Reader struct {
	// within bounds a round. Reads that it does not settle ride the next entry of the log.
	within time.Duration
	// patience is how long a round waits for the voters asked first before it asks the others.
	patience time.Duration
	Term     uint64 // of this reign
	// Voters returns the voters besides this node, and whether this node is one.
	Voters func() (others []raft.Server, self bool)
	// Ask has answer called, with true if a voter is in this term at a time after the call. It does not wait.
	Ask func(ctx context.Context, s raft.Server, answer func(yes bool))
	// Leads reports whether this node still leads in this reign's term.
	Leads func() bool
	// Committed is this node's commit index. processed waits until this node has applied all up to an index, and
	// returns the one that another copy must have reached to show the same.
	Committed func() uint64
	Processed func(ctx context.Context, index uint64) (uint64, error)
	// Notify tells a node that waits for its own copy what has been committed.
	Notify func(node string, index uint64)
	// Ride lets a read ride the next entry of the log; unconfirmed counts the rounds that end so.
	Ride        func(PendingRead) error
	Unconfirmed func()

	mu      sync.Mutex
	waiting []PendingRead
	stopped error
	wake    chan struct{} // capacity 1
	turn    chan struct{} // capacity 1: held by who does a round

	quick  []raft.ServerID // voters in the order in which they answered last, of confirm
	asking sync.Map        // node id -> *atomic.Bool: a question to it is under way
}

// NewReader returns a reader whose functions are not set yet.
func NewReader(heartbeat time.Duration) *Reader {
	return &Reader{wake: make(chan struct{}, 1), turn: make(chan struct{}, 1), within: max(minConfirm, heartbeat/10), patience: 2 * time.Millisecond}
}

// minConfirm is long for a network, and short for somebody who waits.
const minConfirm = 50 * time.Millisecond

// Read asks for an index that includes everything committed before the call. All reads that come
// while a round is under way share the next one.
func (d *Reader) Read(p PendingRead) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped != nil {
		return d.stopped
	}
	if len(d.waiting) >= share(maxQueue, p.Learner) {
		return &outcome.Failure{Class: outcome.ClassBusy, Text: "too many reads are waiting"}
	}
	d.waiting = append(d.waiting, p)
	if !p.alone {
		d.signal()
	}
	return nil
}

func (d *Reader) signal() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// Index is Read for who can wait. If no round is under way he does one himself, for all who have come: a lone read
// would wait longer for goroutines to wake up than for the voters.
func (d *Reader) Index(ctx context.Context) (uint64, error) {
	type answer struct {
		index uint64
		err   error
	}
	c := make(chan answer, 1)
	until, limited := ctx.Deadline()
	alone := !limited || time.Until(until) > d.within
	if err := d.Read(PendingRead{alone: alone, Done: func(i uint64, err error) { c <- answer{i, err} }}); err != nil {
		return 0, err
	}
	if alone {
		select {
		case d.turn <- struct{}{}:
			d.round(context.WithoutCancel(ctx), d.take()) // others may share it, and it ends in time
			d.pass()
		default:
		}
	}
	select {
	case a := <-c:
		return a.index, a.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// pass ends a turn. Who came during the round has relied on the next.
func (d *Reader) pass() {
	<-d.turn
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.waiting) > 0 {
		d.signal()
	}
}

// Vouched answers a read of a voter that was in a term when it had the read: if that is this one, it and this node may be
// majority enough. Otherwise ok is false, and nothing is known.
func (d *Reader) Vouched(by string, term uint64) (index uint64, ok bool) {
	others, self := d.Voters()
	if !self || (len(others)+1)/2 != 1 || !slices.ContainsFunc(others, func(s raft.Server) bool { return string(s.ID) == by }) {
		return 0, false
	}
	d.mu.Lock()
	stopped := d.stopped != nil
	d.mu.Unlock()
	committed := d.Committed()
	if stopped || term != d.Term || !d.Leads() {
		return 0, false
	}
	now, cancel := context.WithCancel(context.Background())
	cancel()
	index, err := d.Processed(now, committed)
	if err != nil {
		return 0, false
	}
	d.Notify(by, index)
	return index, true
}

// Run does the rounds that nobody else does, until ctx ends.
func (d *Reader) Run(ctx context.Context) {
	for {
		select {
		case <-d.wake:
			d.turn <- struct{}{}
			d.round(ctx, d.take())
			d.pass()
		case <-ctx.Done():
			err := outcome.NotProposed("this node is no longer the leader")
			d.mu.Lock()
			d.stopped = err
			d.mu.Unlock()
			for _, p := range d.take() {
				p.Done(0, err)
			}
			return
		}
	}
}

func (d *Reader) take() []PendingRead {
	d.mu.Lock()
	defer d.mu.Unlock()
	reads := d.waiting
	d.waiting = nil
	return reads
}

func (d *Reader) round(ctx context.Context, reads []PendingRead) {
	if len(reads) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, d.within)
	defer cancel()
	index, err := d.readIndex(ctx)
	if err == nil {
		for _, p := range reads {
			if p.From != "" { // it waits for its own copy, which must hear of the commit
				d.Notify(p.From, index)
			}
			p.Done(index, nil)
		}
		return
	}
	d.Unconfirmed()
	for _, p := range reads {
		if err := d.Ride(p); err != nil {
			p.Done(0, err)
		}
	}
}

var errUnconfirmed = errors.New("a majority of the voters did not confirm this leader in time")

// readIndex returns the index that a copy must have reached to show all that was committed before.
func (d *Reader) readIndex(ctx context.Context) (uint64, error) {
	committed := d.Committed()
	if !d.confirm(ctx) {
		return 0, errUnconfirmed
	}
	return d.Processed(ctx, committed)
}

// confirm reports whether a majority of the voters still is in this reign's term. It asks as many as that
// takes, first those that answered last, and the others once one says no or keeps it waiting.
func (d *Reader) confirm(ctx context.Context) bool {
	others, self := d.Voters()
	if !self {
		return false
	}
	slices.SortStableFunc(others, func(a, b raft.Server) int { return d.rank(a.ID) - d.rank(b.ID) })
	type answer struct {
		voter raft.ServerID
		yes   bool
	}
	answers := make(chan answer, len(others))
	need, open := (len(others)+1)/2, 0 // besides this node
	ask := func(n int) {
		for ; n > 0 && len(others) > 0; others = others[1:] {
			s := others[0]
			busy, _ := d.asking.LoadOrStore(s.ID, new(atomic.Bool))
			if !busy.(*atomic.Bool).CompareAndSwap(false, true) {
				continue // it has not answered the last question: let it be, others may do
			}
			n--
			open++
			d.Ask(ctx, s, func(yes bool) {
				busy.(*atomic.Bool).Store(false)
				answers <- answer{s.ID, yes}
			})
		}
	}
	keptWaiting := time.NewTimer(d.patience)
	defer keptWaiting.Stop()
	for need > 0 {
		if ask(need - open); open < need {
			return false
		}
		select {
		case a := <-answers:
			open--
			if a.yes {
				need--
				d.quick = append([]raft.ServerID{a.voter}, slices.DeleteFunc(d.quick, func(id raft.ServerID) bool { return id == a.voter })...)
			}
		case <-keptWaiting.C:
			ask(len(others))
		case <-ctx.Done():
			return false
		}
	}
	return d.Leads()
}

func (d *Reader) rank(voter raft.ServerID) int {
	if i := slices.Index(d.quick, voter); i >= 0 {
		return i
	}
	return len(d.quick)
}
