package commit

import (
	"errors"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// aheadRig is a leader in term 5 with a log of one entry, which the voters a and b hold, too.
type aheadRig struct {
	*Ahead
	sends chan tale // what was sent ahead
	wg    sync.WaitGroup
}

func newAheadRig(t *testing.T) *aheadRig {
	r := &aheadRig{sends: make(chan tale, 10)}
	r.Ahead = &Ahead{LogStore: raft.NewInmemStore(), Notifier: &Notifier{Spawn: r.wg.Go}}
	r.Request = func() (raft.AppendEntriesRequest, []raft.Server) {
		return raft.AppendEntriesRequest{LeaderCommitIndex: 1}, []raft.Server{{ID: "a"}, {ID: "b"}}
	}
	r.Send = func(to raft.Server, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		answer := make(chan error)
		r.sends <- tale{to.ID, req.Term, LastOf(req), req.PrevLogTerm, answer}
		err := <-answer
		resp.Term, resp.Success = req.Term, err == nil
		if errors.Is(err, errRefusedTale) {
			err = nil
		}
		r.Notifier.Sent(to.ID, req, resp.Success, err)
		return err
	}
	t.Cleanup(r.wg.Wait)
	r.store(t, 1, raft.LogCommand)
	r.Notifier.Begin(5)
	for _, id := range []raft.ServerID{"a", "b"} {
		req := request(1)
		r.Notifier.Sending(raft.Server{ID: id}, req)
		r.Notifier.Sent(id, req, true, nil)
	}
	return r
}

func (r *aheadRig) store(t *testing.T, index uint64, kind raft.LogType) {
	t.Helper()
	if err := r.StoreLog(&raft.Log{Index: index, Term: 5, Type: kind}); err != nil {
		t.Fatal(err)
	}
}

// request is one of the library's for a single entry.
func request(last uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: last - 1, Entries: []*raft.Log{{Index: last, Term: 5}}}
}

// byRaft reports whether a request of the library's was sent, and not answered ahead.
func (r *aheadRig) byRaft(t *testing.T, to raft.ServerID, req *raft.AppendEntriesRequest) (sent bool) {
	t.Helper()
	resp := &raft.AppendEntriesResponse{}
	err := r.Through(to, req, resp, func() error { sent, resp.Success = true, true; return nil })
	if err != nil || !resp.Success {
		t.Errorf("%s, entry %d: %+v, %v", to, LastOf(req), resp, err)
	}
	return sent
}

// What a voter has answered ahead is the answer to the library's request for the same entries, and to no other.
func TestAnsweredAhead(t *testing.T) {
	t.Parallel()
	r := newAheadRig(t)
	r.store(t, 2, raft.LogCommand)
	for range 2 {
		m := <-r.sends
		if m.index != 2 || m.term != 5 || m.indexTerm != 5 {
			t.Errorf("sent ahead: %+v", m)
		}
		if m.to == "b" {
			m.answer <- errRefusedTale
		} else {
			close(m.answer)
		}
	}
	if r.byRaft(t, "a", request(2)) {
		t.Error("a was sent what it has")
	}
	if !r.byRaft(t, "b", request(2)) {
		t.Error("b was not sent what it has refused")
	}
	if !r.byRaft(t, "a", request(3)) {
		t.Error("a was not sent what it does not have")
	}
	// It was sent something since, and may have said that its log is gone.
	if !r.byRaft(t, "a", request(2)) {
		t.Error("an old answer was used again")
	}
	later := request(2)
	later.Term = 6
	if !r.byRaft(t, "a", later) {
		t.Error("the answer to a request of term 5 was used in term 6")
	}
}

// The library's request waits for the answer to the same entries, and is sent if none comes.
func TestNoAnswerAhead(t *testing.T) {
	t.Parallel()
	r := newAheadRig(t)
	r.store(t, 2, raft.LogCommand)
	done := make(chan bool)
	for _, id := range []raft.ServerID{"a", "b"} {
		go func() { done <- r.byRaft(t, id, request(2)) }()
	}
	for range 2 {
		m := <-r.sends
		select {
		case <-done:
			t.Error("the library did not wait")
		default:
		}
		m.answer <- errors.New("connection lost")
		if !<-done {
			t.Error("it was not sent again")
		}
	}
}

// Nothing is sent ahead by who does not lead, to who lacks what comes before, or that changes the voters.
func TestNotAhead(t *testing.T) {
	t.Parallel()
	r := newAheadRig(t)
	r.store(t, 2, raft.LogConfiguration)
	r.store(t, 3, raft.LogCommand) // nobody holds 2
	r.Notifier.End()
	r.store(t, 2, raft.LogCommand)
	r.wg.Wait()
	if len(r.sends) > 0 {
		t.Errorf("sent: %+v", <-r.sends)
	}
}
