package commit

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// voterRig is a reader whose voters answer when a test says so.
type voterRig struct {
	*Reader
	questions chan *question
	wg        sync.WaitGroup // answers that are owed
}

type question struct {
	voter  raft.ServerID
	answer chan bool
}

func newVoterRig(voters ...raft.ServerID) *voterRig {
	r := &voterRig{Reader: NewReader(0), questions: make(chan *question, 100)}
	r.Voters = func() (others []raft.Server, self bool) {
		for _, id := range voters {
			others = append(others, raft.Server{ID: id})
		}
		return others, true
	}
	r.Leads = func() bool { return true }
	r.Ask = func(_ context.Context, s raft.Server, answer func(bool)) {
		q := &question{s.ID, make(chan bool, 1)}
		r.questions <- q
		r.wg.Go(func() { answer(<-q.answer) })
	}
	return r
}

// round begins a round, and returns its result.
func (r *voterRig) round(ctx context.Context) <-chan bool {
	done := make(chan bool, 1)
	go func() { done <- r.confirm(ctx) }()
	return done
}

// answer answers all questions of a round until that has a result.
func (r *voterRig) answer(done <-chan bool, yes func(voter raft.ServerID) bool) bool {
	for {
		select {
		case q := <-r.questions:
			q.answer <- yes(q.voter)
		case ok := <-done:
			return ok
		}
	}
}

// end answers what has not been answered and counts no more.
func (r *voterRig) end() {
	over := make(chan bool)
	go func() {
		r.wg.Wait()
		close(over)
	}()
	r.answer(over, func(raft.ServerID) bool { return false })
}

func TestMajorityConfirms(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		answers []bool // of the voters besides this node
		want    bool
	}{
		{nil, true}, {[]bool{true}, true}, {[]bool{false}, false},
		{[]bool{true, false}, true}, {[]bool{false, true}, true}, {[]bool{false, false}, false},
		{[]bool{true, false, false}, false}, {[]bool{true, true, false}, true},
		{[]bool{true, true, false, false}, true}, {[]bool{true, false, false, false}, false},
		{[]bool{false, false, true, true}, true}, {[]bool{false, true, false, false}, false},
	} {
		ids := []raft.ServerID{"a", "b", "c", "d"}[:len(c.answers)]
		for _, patience := range []time.Duration{0, time.Hour} {
			r := newVoterRig(ids...)
			r.patience = patience
			got := r.answer(r.round(testContext(t)), func(voter raft.ServerID) bool { return c.answers[voter[0]-'a'] })
			if got != c.want {
				t.Errorf("answers %v, patience %v: %v", c.answers, patience, got)
			}
			r.end()
		}
	}
}

// Nobody is asked for more than the majority needs, unless those who are asked do not answer.
func TestConfirmAsksFew(t *testing.T) {
	t.Parallel()
	r := newVoterRig("a", "b", "c", "d")
	r.patience = time.Hour
	asked := map[raft.ServerID]int{}
	note := func(voter raft.ServerID) bool { asked[voter]++; return true }
	for range 10 {
		if !r.answer(r.round(testContext(t)), note) {
			t.Fatal("not confirmed")
		}
		r.end()
	}
	if len(asked) != 2 {
		t.Errorf("asked %v", asked)
	}
	// Those two fall silent: the others are asked instead, and come first from then on.
	r.patience = time.Millisecond
	done := r.round(testContext(t))
	silent := []*question{<-r.questions, <-r.questions}
	others := map[raft.ServerID]int{}
	note = func(voter raft.ServerID) bool { others[voter]++; return true }
	if !r.answer(done, note) {
		t.Fatal("not confirmed")
	}
	r.patience = time.Hour
	if !r.answer(r.round(testContext(t)), note) {
		t.Fatal("not confirmed")
	}
	for _, q := range silent {
		if others[q.voter] > 0 {
			t.Errorf("%s, which is silent, was asked once more", q.voter)
		}
		q.answer <- true
	}
	if len(others) != 2 {
		t.Errorf("asked %v", others)
	}
	r.end()
}

// The answer to a question of an earlier round says nothing about this one.
func TestLateAnswerConfirmsNothing(t *testing.T) {
	t.Parallel()
	r := newVoterRig("a", "b")
	ctx, cancel := context.WithCancel(testContext(t))
	first := r.round(ctx)
	late := []*question{<-r.questions, <-r.questions}
	cancel()
	if <-first {
		t.Fatal("confirmed without an answer")
	}
	second := r.round(testContext(t))
	for _, q := range late {
		q.answer <- true
	}
	// Both owe an answer, or, if that came just before, they are asked once more.
	if r.answer(second, func(raft.ServerID) bool { return false }) {
		t.Error("an answer of the first round confirmed the second")
	}
	r.end()
	if !r.answer(r.round(testContext(t)), func(voter raft.ServerID) bool { return voter == "b" }) {
		t.Error("answers of its own did not confirm a round")
	}
	r.end()
}

// A node that is no voter, or leads no more, confirms nothing, whatever the others say.
func TestFormerLeaderConfirmsNothing(t *testing.T) {
	t.Parallel()
	r := newVoterRig("a")
	r.Leads = func() bool { return false }
	if r.answer(r.round(testContext(t)), func(raft.ServerID) bool { return true }) {
		t.Error("confirmed by a node that does not lead")
	}
	r.Voters = func() ([]raft.Server, bool) { return nil, false }
	if r.confirm(context.Background()) {
		t.Error("confirmed by a node that is no voter")
	}
}

// Who reads alone asks the voters himself, and those who come meanwhile share the next round.
func TestLoneReadDoesTheRound(t *testing.T) {
	t.Parallel()
	r := newVoterRig("a", "b")
	r.within, r.patience = longEnough, longEnough
	r.Committed = func() uint64 { return 7 }
	r.Processed = func(_ context.Context, index uint64) (uint64, error) { return index, nil }
	read := func() <-chan uint64 {
		got := make(chan uint64, 1)
		go func() {
			index, err := r.Index(context.Background())
			if err != nil {
				t.Error(err)
			}
			got <- index
		}()
		return got
	}
	first := read()
	q := <-r.questions // nothing else runs that could have asked
	var later []<-chan uint64
	for range 3 {
		later = append(later, read())
	}
	eventually(t, "all wait", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return len(r.waiting) == 3 })
	q.answer <- true
	if index := <-first; index != 7 {
		t.Errorf("got %d", index)
	}
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	go r.Run(ctx)
	(<-r.questions).answer <- true
	for _, got := range later {
		if index := <-got; index != 7 {
			t.Errorf("got %d", index)
		}
	}
	if len(r.questions) > 0 {
		t.Error("they did not share a round")
	}
}

// A voter's own word is enough only with three voters, in this leader's term, and while that leads.
func TestVouched(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters []raft.ServerID
		by     string
		term   uint64
		leads  bool
		want   bool
	}{
		{[]raft.ServerID{"a", "b"}, "a", 5, true, true},
		{[]raft.ServerID{"a", "b"}, "a", 4, true, false},
		{[]raft.ServerID{"a", "b"}, "a", 6, true, false},
		{[]raft.ServerID{"a", "b"}, "learner", 5, true, false},
		{[]raft.ServerID{"a", "b"}, "a", 5, false, false},
		{[]raft.ServerID{"a", "b", "c", "d"}, "a", 5, true, false},
	} {
		r := newVoterRig(c.voters...)
		r.Term = 5
		r.Leads = func() bool { return c.leads }
		r.Committed = func() uint64 { return 7 }
		r.Processed = func(_ context.Context, index uint64) (uint64, error) { return index, nil }
		r.Notify = func(string, uint64) {}
		index, ok := r.Vouched(c.by, c.term)
		if ok != c.want || ok && index != 7 {
			t.Errorf("%+v: %d, %v", c, index, ok)
		}
	}
}
