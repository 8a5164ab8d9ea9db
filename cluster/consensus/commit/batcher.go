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
	"murder/fsm"
)

const (
	maxBatch      = 512       // commands in one entry
	maxBatchBytes = 256 << 10 // of commands in one entry, unless a single unit is larger
	maxUnder      = 4         // entries under way, if each is full
	maxQueue      = 8192      // commands waiting
	maxQueueBytes = 8 << 20   // of commands waiting
)

// Unit is a run of commands of one flow that enters the log in one entry, in order, or not at all.
// That keeps the writes of one session in order whatever fails on the way.
type Unit struct {
	Flow string   // units of one flow stay in order, and flows take turns
	Cmds [][]byte // encoded envelopes
	Size int      // octets of all
	From string   // another node, which waits for its own copy to follow
	// Learner is set if that node is a frontend or an agent.
	Learner bool
	// Address is what that node registers as its own in this unit, if anything.
	Address string
	came    time.Time
	Done    func(results []fsm.Result, index uint64, err error)
}

func NewUnit(flow string, envelopes ...fsm.Envelope) *Unit {
	u := &Unit{Flow: flow}
	for _, e := range envelopes {
		c := fsm.AppendEnvelope(nil, e)
		u.Cmds = append(u.Cmds, c)
		u.Size += len(c)
	}
	return u
}

// PendingRead waits for any entry that is proposed after it came.
type PendingRead struct {
	From    string // another node, which waits for its own copy
	Learner bool   // as in Unit
	Done    func(index uint64, err error)
	// alone is set by who will do a round himself if nobody does one.
	alone bool
}

// Batcher puts what is waiting on the leader into as few entries as possible. It never waits for more to come: who
// brings something when no entry is under way proposes it himself, and while one is, what arrives collects for the next.
// A second entry beside it would not be decided sooner, for the library sends one request at a time to a node, and would
// take from the next what makes it worth its flushes. A full one gains nothing by waiting: those that come together share
// flushes and requests, which is what a whole map needs. The batcher lives for one term of leadership; all calls back are
// made one after the other and must not block.
type Batcher struct {
	propose func([]byte) raft.ApplyFuture
	clock   func() uint64 // lease clock, ms
	// Before those who wait for an entry are answered, notify tells each other node among them that it is committed, and
	// committed all the rest.
	Notify    func(node string, index uint64)
	Committed func(index uint64)
	// Observe hears how many commands an entry had that was decided, and how long that took.
	Observe func(commands int, dur time.Duration)
	// Dead is closed when raft has stopped. An entry that was in the library's channel just then gets
	// no answer from it, ever.
	Dead <-chan struct{}

	mu       sync.Mutex
	flows    map[string]*flow
	turn     []*flow // flows that have something, in the order of their turns
	reads    []PendingRead
	commands int
	octets   int
	stopped  error
	under    []*batch // proposed, or about to be, and not yet decided, in their order
	// proposing is set while somebody proposes, so that entries enter the log in the order in which they were formed.
	proposing bool
}

type flow struct {
	name  string
	units []*Unit
}

// batch is the content of one entry.
type batch struct {
	units []*Unit
	reads []PendingRead
	cmds  int
	begun time.Time

	answered atomic.Bool
	before   <-chan struct{} // done of the one before, if that is under way
	done     chan struct{}   // closed when all have been told
}

var emptyCommand = fsm.AppendEnvelope(nil, fsm.Envelope{Command: fsm.Empty{}})

func NewBatcher(propose func([]byte) raft.ApplyFuture, clock func() uint64) *Batcher {
	return &Batcher{
		propose: propose, clock: clock,
		Notify: func(string, uint64) {}, Committed: func(uint64) {}, Observe: func(int, time.Duration) {},
		flows: make(map[string]*flow),
	}
}

// Run returns when ctx has ended, what has not been proposed has failed, and what has is decided.
func (b *Batcher) Run(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-b.Dead:
	}
	b.stop(outcome.NotProposed("this node is no longer the leader"))
	b.mu.Lock()
	under := slices.Clone(b.under)
	b.mu.Unlock()
	for _, bt := range under {
		select {
		case <-bt.done:
		case <-b.Dead:
			b.deal(bt, nil, raft.ErrRaftShutdown)
			<-bt.done
		}
	}
}

// Submit queues a unit. An error means that nothing happened and done will not be called.
func (b *Batcher) Submit(u *Unit) error {
	err := b.queue(u)
	if err == nil {
		b.push()
	}
	return err
}

func (b *Batcher) queue(u *Unit) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped != nil {
		return b.stopped
	}
	if b.commands+len(u.Cmds) > share(maxQueue, u.Learner) || b.octets+u.Size > share(maxQueueBytes, u.Learner) {
		return &outcome.Failure{Class: outcome.ClassBusy, Text: "the leader's queue is full"}
	}
	b.commands += len(u.Cmds)
	b.octets += u.Size
	f := b.flows[u.Flow]
	if f == nil {
		f = &flow{name: u.Flow}
		b.flows[u.Flow] = f
		b.turn = append(b.turn, f)
	}
	u.came = time.Now()
	f.units = append(f.units, u)
	return nil
}

// Read asks for an index that includes everything committed before the call.
func (b *Batcher) Read(r PendingRead) error {
	err := b.queueRead(r)
	if err == nil {
		b.push()
	}
	return err
}

func (b *Batcher) queueRead(r PendingRead) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped != nil {
		return b.stopped
	}
	if len(b.reads) >= share(maxQueue, r.Learner) {
		return &outcome.Failure{Class: outcome.ClassBusy, Text: "too many reads are waiting"}
	}
	b.reads = append(b.reads, r)
	return nil
}

// Waiting returns the number of commands in the queue.
func (b *Batcher) Waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.commands
}

// Oldest is how long what waits longest has waited.
func (b *Batcher) Oldest(now time.Time) (age time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.turn {
		age = max(age, now.Sub(f.units[0].came))
	}
	return age
}

// take forms the next batch, or returns nil if there is nothing to propose yet. Who gets one calls proposed.
func (b *Batcher) take() *batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	full := b.commands >= maxBatch || b.octets >= maxBatchBytes
	switch {
	case b.proposing, len(b.turn) == 0 && len(b.reads) == 0:
		return nil
	case len(b.under) > 0 && !full, len(b.under) == maxUnder:
		return nil
	}
	bt := &batch{reads: b.reads, begun: time.Now(), done: make(chan struct{})}
	if n := len(b.under); n > 0 {
		bt.before = b.under[n-1].done
	}
	b.under, b.proposing = append(b.under, bt), true
	b.reads = nil
	octets := 0
	for len(b.turn) > 0 {
		f := b.turn[0]
		u := f.units[0]
		if bt.cmds > 0 && (bt.cmds+len(u.Cmds) > maxBatch || octets+u.Size > maxBatchBytes) {
			break
		}
		bt.units = append(bt.units, u)
		bt.cmds += len(u.Cmds)
		octets += u.Size
		f.units = f.units[1:]
		b.turn = b.turn[1:]
		if len(f.units) > 0 {
			b.turn = append(b.turn, f)
		} else {
			delete(b.flows, f.name)
		}
	}
	b.commands -= bt.cmds
	b.octets -= octets
	return bt
}

// push proposes what is waiting, unless that has to wait for an entry under way: then it is done after that.
func (b *Batcher) push() {
	for bt := b.take(); bt != nil; bt = b.take() {
		cmds, octets := make([][]byte, 0, max(bt.cmds, 1)), 64 // with the header
		for _, u := range bt.units {
			cmds = append(cmds, u.Cmds...)
			octets += u.Size
		}
		if len(cmds) == 0 {
			cmds = append(cmds, emptyCommand)
		}
		future := b.propose(fsm.AppendEncodedBatch(make([]byte, 0, octets), b.clock(), cmds))
		b.proposed()
		go func() {
			err := future.Error()
			if bt.before != nil {
				<-bt.before
			}
			b.deal(bt, future, err)
		}()
	}
}

func (b *Batcher) proposed() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.proposing = false
}

// deal hands out what became of an entry, once.
func (b *Batcher) deal(bt *batch, future raft.ApplyFuture, err error) {
	if bt.answered.Swap(true) {
		return
	}
	err = proposalError(err)
	var results []fsm.Result
	var index uint64
	if err == nil {
		index = future.Index()
		results, _ = future.Response().([]fsm.Result)
		if len(results) < bt.cmds {
			err = outcome.Unknown("entry %d gave %d results for %d commands", index, len(results), bt.cmds)
		}
	}
	if err == nil {
		b.tell(bt, index)
	}
	for _, u := range bt.units {
		if err != nil {
			u.Done(nil, 0, err)
			continue
		}
		u.Done(results[:len(u.Cmds)], index, nil)
		results = results[len(u.Cmds):]
	}
	for _, r := range bt.reads {
		r.Done(index, err)
	}
	if err == nil {
		b.Observe(bt.cmds, time.Since(bt.begun))
	}
	b.mu.Lock()
	b.under = b.under[1:]
	b.mu.Unlock()
	close(bt.done)
	b.push()
}

// tell makes known that an entry is committed: at once to the nodes that wait for it.
func (b *Batcher) tell(bt *batch, index uint64) {
	for _, u := range bt.units {
		if u.From != "" {
			b.Notify(u.From, index)
		}
	}
	for _, r := range bt.reads {
		if r.From != "" {
			b.Notify(r.From, index)
		}
	}
	b.Committed(index)
}

func (b *Batcher) stop(reason error) {
	b.mu.Lock()
	b.stopped = reason
	turn, reads := b.turn, b.reads
	b.turn, b.reads, b.flows = nil, nil, nil
	b.mu.Unlock()
	for _, f := range turn {
		for _, u := range f.units {
			u.Done(nil, 0, reason)
		}
	}
	for _, r := range reads {
		r.Done(0, reason)
	}
}

// proposalError sorts the library's errors by what they say about the outcome.
func proposalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return outcome.NotProposed("proposing: %v", err)
	}
	// ErrLeadershipLost, ErrAbortedByRestore, ErrRaftShutdown and anything else.
	return outcome.Unknown("proposing: %v", err)
}
