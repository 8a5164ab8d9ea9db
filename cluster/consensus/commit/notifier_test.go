package commit

import (
	"errors"
	"maps"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// tellRig is a teller in term 5 whose log has reached commit, and whose messages a test sees.
type tellRig struct {
	*Notifier
	sends chan tale
	wg    sync.WaitGroup
}

type tale struct {
	to                     raft.ServerID
	term, index, indexTerm uint64
	answer                 chan<- error // errRefusedTale for a refusal
}

var errRefusedTale = errors.New("refused")

func newTellRig(t *testing.T, commit uint64) *tellRig {
	r := &tellRig{sends: make(chan tale, 10)}
	r.Notifier = &Notifier{
		Commit: func() uint64 { return commit },
		TermOf: func(index uint64) (uint64, error) { return index / 10, nil },
		Send: func(to raft.Server, term, index, indexTerm uint64) (bool, error) {
			answer := make(chan error, 1)
			r.sends <- tale{to.ID, term, index, indexTerm, answer}
			err := <-answer
			if errors.Is(err, errRefusedTale) {
				return false, nil
			}
			return err == nil, err
		},
		Spawn: r.wg.Go, Count: func() {},
	}
	r.Begin(5)
	t.Cleanup(func() {
		r.End()
		r.wg.Wait()
	})
	return r
}

// replicated is what the teller sees of a request of the library's: it was sent, and answered.
func (r *tellRig) replicated(to raft.ServerID, last, commit uint64) {
	r.inFlight(to, last, commit)(true, nil)
}

func (r *tellRig) inFlight(to raft.ServerID, last, commit uint64) func(accepted bool, err error) {
	req := &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: last - 1, Entries: []*raft.Log{{Index: last}}, LeaderCommitIndex: commit}
	r.Sending(raft.Server{ID: to}, req)
	return func(accepted bool, err error) { r.Sent(to, req, accepted, err) }
}

func (r *tellRig) silent(t *testing.T, why string) {
	t.Helper()
	r.wg.Wait()
	select {
	case m := <-r.sends:
		t.Errorf("%s: %s was told of %d", why, m.to, m.index)
	default:
	}
}

// A node that waits is told at once, with the index and the term of an entry that it holds.
func TestTellNow(t *testing.T) {
	t.Parallel()
	r := newTellRig(t, 57)
	r.replicated("a", 57, 56)
	r.Now("a", 57)
	m := <-r.sends
	if m.to != "a" || m.term != 5 || m.index != 57 || m.indexTerm != 5 {
		t.Errorf("sent %+v", m)
	}
	m.answer <- nil
	r.wg.Wait()
	r.Now("a", 57)
	r.silent(t, "told already")
}

// The entry may be another leader's: then the message says so, and fits no log that has ours there.
func TestTellTermOfEntry(t *testing.T) {
	t.Parallel()
	r := newTellRig(t, 63)
	r.replicated("a", 63, 50)
	r.Now("a", 61)
	m := <-r.sends
	if m.term != 5 || m.index != 63 || m.indexTerm != 6 {
		t.Errorf("sent %+v", m)
	}
	m.answer <- errRefusedTale
	r.wg.Wait()
	r.Now("a", 63)
	r.silent(t, "it has refused, so what it holds is not known")
}

// A node that does not hold the entry yet is told when it does; one that a request under way tells is not.
func TestTellWhenHeld(t *testing.T) {
	t.Parallel()
	r := newTellRig(t, 57)
	r.Now("a", 57)
	r.silent(t, "nothing is known about it")
	answered := r.inFlight("a", 57, 56)
	r.Now("a", 57)
	r.silent(t, "it does not hold the entry")
	answered(true, nil)
	m := <-r.sends
	m.answer <- errors.New("connection lost")
	r.wg.Wait()
	r.silent(t, "it is out of reach")

	answered = r.inFlight("a", 58, 57)
	r.Now("a", 57)
	r.silent(t, "the request under way tells it")
	answered(true, nil)
	r.silent(t, "that request has told it")

	answered = r.inFlight("a", 59, 57)
	answered(false, nil)
	r.Now("a", 57)
	r.silent(t, "it has lost its log")
}

// One message at a time goes to a node, and tells the newest.
func TestTellCoalesces(t *testing.T) {
	t.Parallel()
	r := newTellRig(t, 57)
	r.replicated("a", 57, 10)
	r.Now("a", 51)
	m := <-r.sends
	for i := uint64(52); i <= 57; i++ {
		r.Now("a", i)
	}
	m.answer <- nil
	r.silent(t, "it was told of everything")
	if m.index != 57 {
		t.Errorf("told of %d", m.index)
	}
}

// All are told soon, but for those whom entries have told.
func TestTellSoon(t *testing.T) {
	t.Parallel()
	r := newTellRig(t, 57)
	for _, id := range []raft.ServerID{"a", "b", "c"} {
		r.replicated(id, 56, 50)
	}
	r.replicated("b", 57, 56)
	r.Soon(56)
	told := map[raft.ServerID]uint64{}
	for range 2 {
		m := <-r.sends
		told[m.to] = m.index
		m.answer <- nil
	}
	if want := (map[raft.ServerID]uint64{"a": 56, "c": 56}); !maps.Equal(told, want) {
		t.Errorf("told %v, want %v", told, want)
	}
	r.silent(t, "all know")
}

// What came of another term counts for nothing, and nobody is told after the reign.
func TestTellInOneTermOnly(t *testing.T) {
	t.Parallel()
	r := newTellRig(t, 57)
	r.replicated("a", 57, 10)
	old := &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 90}
	r.Sending(raft.Server{ID: "a"}, old)
	r.Sent("a", old, true, nil)
	if h := r.peers["a"]; h.match != 57 {
		t.Errorf("it is taken to hold %d entries", h.match)
	}
	r.End()
	r.Now("a", 57)
	r.silent(t, "the reign is over")
	r.Begin(6)
	r.Now("a", 57)
	r.silent(t, "in this term nothing is known yet")
}
