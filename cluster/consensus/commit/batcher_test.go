package commit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// fakeLog decides entries when told to, in their order.
type fakeLog struct {
	mu      sync.Mutex
	entries [][]byte
	last    chan struct{} // closed when the last entry is decided
	machine *fsm.Machine
	gate    chan struct{} // one for each entry that may be decided
	err     error
}

type fakeFuture struct {
	raft.ApplyFuture
	log   *fakeLog
	index uint64
	entry []byte
	resp  any

	before, done chan struct{}
}

func (l *fakeLog) propose(entry []byte) raft.ApplyFuture {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entry)
	f := &fakeFuture{log: l, index: uint64(len(l.entries)), entry: entry, before: l.last, done: make(chan struct{})}
	l.last = f.done
	return f
}

func (f *fakeFuture) Error() error {
	if f.before != nil {
		<-f.before
	}
	defer close(f.done)
	<-f.log.gate
	if f.log.err != nil {
		return f.log.err
	}
	a, err := f.log.machine.Apply(f.index, f.entry)
	f.resp = a.Results
	return err
}
func (f *fakeFuture) Index() uint64 { return f.index }
func (f *fakeFuture) Response() any { return f.resp }

func (l *fakeLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

type batchRig struct {
	*Batcher
	log  *fakeLog
	stop func()
}

func newBatchRig(t *testing.T) *batchRig {
	l := &fakeLog{machine: fsm.New(), gate: make(chan struct{}, 1000)}
	b := NewBatcher(l.propose, func() uint64 { return 0 })
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { b.Run(ctx); close(done) }()
	r := &batchRig{b, l, func() { cancel(); <-done }}
	t.Cleanup(func() {
		for range 500 {
			select {
			case l.gate <- struct{}{}:
			default:
			}
		}
		r.stop()
	})
	return r
}

func (r *batchRig) waitEntries(t *testing.T, n int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d entries", n), func() bool { return r.log.count() >= n })
}

func emptyUnit(flow string, n int, done func(error)) *Unit {
	envs := make([]fsm.Envelope, n)
	for i := range envs {
		envs[i] = fsm.Envelope{Command: fsm.Empty{}}
	}
	u := NewUnit(flow, envs...)
	u.Done = func(_ []fsm.Result, _ uint64, err error) { done(err) }
	return u
}

// Flows take turns: of what one session piles up another waits only for the entries under way.
func TestBatcherFairness(t *testing.T) {
	r := newBatchRig(t)
	var mu sync.Mutex
	var order []string
	var wg sync.WaitGroup
	put := func(flow string, n int) {
		wg.Add(1)
		if err := r.Submit(emptyUnit(flow, n, func(error) {
			mu.Lock()
			order = append(order, flow)
			mu.Unlock()
			wg.Done()
		})); err != nil {
			t.Fatal(err)
		}
	}
	put("first", 1)
	r.waitEntries(t, 1)
	for range 30 {
		put("greedy", 256)
	}
	put("modest", 1)
	for range 100 {
		r.log.gate <- struct{}{}
	}
	wg.Wait()
	for i, flow := range order {
		if flow == "modest" {
			if underWay := 1 + (maxUnder-1)*maxBatch/256; i > underWay+1 {
				t.Errorf("the modest session came as number %d, and %d were under way", i, underWay)
			}
			return
		}
	}
}

// Everything that waits while entries are under way goes into the next one.
func TestBatcherCollects(t *testing.T) {
	r := newBatchRig(t)
	var wg sync.WaitGroup
	wg.Add(1)
	r.Submit(emptyUnit("first", 1, func(error) { wg.Done() }))
	r.waitEntries(t, 1)
	for i := range 500 {
		wg.Add(1)
		r.Submit(emptyUnit(fmt.Sprint(i), 1, func(error) { wg.Done() }))
	}
	reads := make(chan uint64, 100)
	for range 100 {
		r.Read(PendingRead{Done: func(i uint64, err error) { reads <- i }})
	}
	for range 50 {
		r.log.gate <- struct{}{}
	}
	wg.Wait()
	for range 100 {
		if i := <-reads; i != 2 {
			t.Fatalf("a read rode entry %d, want 2", i)
		}
	}
	if n := r.log.count(); n != 2 {
		t.Errorf("%d entries, want 2", n)
	}
}

// A full entry does not wait for the one before, and all are answered in their order, whichever the log decides first.
func TestBatcherFullEntriesOverlap(t *testing.T) {
	r := newBatchRig(t)
	const units = 20
	order := make(chan int, units)
	for i := range units {
		if err := r.Submit(emptyUnit("a", maxBatch, func(error) { order <- i })); err != nil {
			t.Fatal(err)
		}
		if i < maxUnder && r.log.count() != i+1 {
			t.Fatalf("%d entries under way after %d that are full", r.log.count(), i+1)
		}
	}
	if n := r.log.count(); n != maxUnder {
		t.Errorf("%d entries under way, want %d", n, maxUnder)
	}
	for range units {
		r.log.gate <- struct{}{}
	}
	for i := range units {
		if got := <-order; got != i {
			t.Fatalf("number %d was answered as number %d", got, i)
		}
	}
}

func TestBatcherLimits(t *testing.T) {
	r := newBatchRig(t)
	for range 4 * maxBatch {
		if err := r.Submit(emptyUnit("a", 3, func(error) {})); err != nil {
			t.Fatal(err)
		}
		r.log.gate <- struct{}{}
	}
	eventually(t, "all are in the log", func() bool { return r.Waiting() == 0 })
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	for _, e := range r.log.entries {
		if len(e) > maxBatchBytes+1024 {
			t.Errorf("entry of %d octets", len(e))
		}
	}
}

func TestBatcherFull(t *testing.T) {
	r := newBatchRig(t) // nothing is decided
	var err error
	for range (maxQueue+maxUnder*maxBatch)/256 + 5 {
		if err = r.Submit(emptyUnit("a", 256, func(error) {})); err != nil {
			break
		}
	}
	if err == nil || outcome.ClassOf(err) != outcome.ClassBusy {
		t.Errorf("got %v, want a busy answer", err)
	}
}

// What is queued when leadership ends has not happened; what was proposed may have.
func TestBatcherStops(t *testing.T) {
	r := newBatchRig(t)
	errs := make(chan error, 100)
	r.Submit(emptyUnit("a", 1, func(err error) { errs <- err }))
	r.waitEntries(t, 1)
	r.Submit(emptyUnit("a", 1, func(err error) { errs <- err }))
	r.log.err = raft.ErrLeadershipLost
	for range 10 {
		r.log.gate <- struct{}{}
	}
	r.stop()
	classes := map[byte]int{}
	for range 2 {
		classes[outcome.ClassOf(<-errs)]++
	}
	if classes[outcome.ClassUnknown] < 1 {
		t.Errorf("classes: %v", classes)
	}
	if err := r.Submit(emptyUnit("a", 1, nil)); outcome.ClassOf(err) != outcome.ClassNotProposed {
		t.Errorf("after the end: %v", err)
	}
}

// An entry that the library has taken and will never answer does not hold up the end.
func TestBatcherSurvivesSilence(t *testing.T) {
	l := &fakeLog{machine: fsm.New(), gate: make(chan struct{})}
	t.Cleanup(func() { close(l.gate) })
	b := NewBatcher(l.propose, func() uint64 { return 0 })
	dead := make(chan struct{})
	b.Dead = dead
	ctx, cancel := context.WithCancel(context.Background())
	errs := make(chan error, 1)
	b.Submit(emptyUnit("a", 1, func(err error) { errs <- err }))
	done := make(chan struct{})
	go func() { b.Run(ctx); close(done) }()
	eventually(t, "an entry", func() bool { return l.count() > 0 })
	cancel()
	close(dead)
	<-done
	if err := <-errs; outcome.ClassOf(err) != outcome.ClassUnknown {
		t.Errorf("got %v", err)
	}
}

func TestProposalErrors(t *testing.T) {
	for err, class := range map[error]byte{
		raft.ErrNotLeader:                    outcome.ClassNotProposed,
		raft.ErrLeadershipTransferInProgress: outcome.ClassNotProposed,
		raft.ErrEnqueueTimeout:               outcome.ClassNotProposed,
		raft.ErrLeadershipLost:               outcome.ClassUnknown,
		raft.ErrAbortedByRestore:             outcome.ClassUnknown,
		raft.ErrRaftShutdown:                 outcome.ClassUnknown,
		errors.New("something else"):         outcome.ClassUnknown,
	} {
		if got := outcome.ClassOf(proposalError(err)); got != class {
			t.Errorf("%v: class %d, want %d", err, got, class)
		}
	}
}
