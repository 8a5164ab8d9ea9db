package storage

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// crashingStore fails the second write of a vote in term 3, and keeps nothing of it.
type crashingStore struct {
	LogAndStable
	writes *int
}

func (s crashingStore) crashes(key []byte) bool {
	if term, _ := s.GetUint64([]byte("CurrentTerm")); term != 3 || string(key) == "CurrentTerm" {
		return false
	}
	*s.writes++
	return *s.writes == 2
}

func (s crashingStore) Set(key, value []byte) error {
	if s.crashes(key) {
		return errors.New("power loss")
	}
	return s.LogAndStable.Set(key, value)
}

func (s crashingStore) SetUint64(key []byte, value uint64) error {
	if s.crashes(key) {
		return errors.New("power loss")
	}
	return s.LogAndStable.SetUint64(key, value)
}

// A vote that was half written does not go to the previous candidate, whose log is too short.
func TestHalfWrittenVote(t *testing.T) {
	t.Parallel()
	d := &DataDir{Path: t.TempDir(), Log: slog.New(slog.DiscardHandler), Library: hclog.NewNullLogger(), NoBallast: true, Exit: func(int, string) {},
		Wrap: func(s LogAndStable) LogAndStable { return crashingStore{s, new(int)} }}
	st, err := Open(d, true, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := st.Log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}); err != nil {
		t.Fatal(err)
	}
	config := raft.DefaultConfig()
	config.LocalID, config.Logger = "voter", d.Library
	addr, trans := raft.NewInmemTransport("")
	_, peer := raft.NewInmemTransportWithTimeout("", time.Minute)
	peer.Connect(addr, trans)
	r, err := raft.NewRaft(config, &raft.MockFSM{}, st.Log, st.Stable, st.Snapshots, trans)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(r.Shutdown().Error(), st.Close()); err != nil {
			t.Error(err)
		}
	})
	for _, step := range []struct {
		candidate  string
		term, last uint64
		granted    bool
	}{{"a", 2, 1, true}, {"b", 2, 1, false}, {"b", 3, 1, false}, {"a", 3, 0, false}, {"b", 3, 1, true}, {"a", 3, 1, false}} {
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte(step.candidate)}
		req := raft.RequestVoteRequest{RPCHeader: header, Term: step.term, LastLogIndex: step.last, LastLogTerm: step.last}
		var resp raft.RequestVoteResponse
		if err := peer.RequestVote("voter", addr, &req, &resp); err != nil {
			t.Fatal(err)
		}
		if resp.Granted != step.granted {
			t.Fatalf("%+v: granted = %v", step, resp.Granted)
		}
	}
}
