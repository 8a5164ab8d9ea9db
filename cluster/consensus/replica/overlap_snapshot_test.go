package replica

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

type loopTransport struct {
	raft.Transport
	loop chan raft.RPC
}

func (t loopTransport) Consumer() <-chan raft.RPC { return t.loop }

// startFollower returns an Overlap in front of a real node that has no entries.
func startFollower(t *testing.T) *Overlap {
	t.Helper()
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.LogOutput = "follower", io.Discard
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = time.Hour, time.Hour
	_, inner := raft.NewInmemTransport("")
	store, transport := raft.NewInmemStore(), loopTransport{inner, make(chan raft.RPC)}

	r, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Shutdown() })
	return &Overlap{Raft: r, Log: store, Loop: transport.loop}
}

// A former leader has uncommitted entries of term 1. The new leader's log begins after its snapshot of index 5.
func TestEntriesFollowASnapshotWithinAnUncommittedTail(t *testing.T) {
	t.Parallel()
	const emptyList = "\x90" // MockFSM's snapshot, in MessagePack
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

	for _, last := range []uint64{3, 5, 9} {
		o := startFollower(t)
		tail := &raft.AppendEntriesRequest{RPCHeader: header, Term: 1}
		for i := range last {
			tail.Entries = append(tail.Entries, &raft.Log{Index: i + 1, Term: 1})
		}
		snapshot := &raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: raft.SnapshotVersionMax, Term: 2,
			LastLogIndex: 5, LastLogTerm: 2, Configuration: raft.EncodeConfiguration(raft.Configuration{}), Size: int64(len(emptyList))}
		next := &raft.AppendEntriesRequest{RPCHeader: header, Term: 2, PrevLogEntry: 5, PrevLogTerm: 2,
			Entries: []*raft.Log{{Index: 6, Term: 2}}, LeaderCommitIndex: 6}

		for _, rpc := range []raft.RPC{{Command: tail}, {Command: snapshot, Reader: strings.NewReader(emptyList)}, {Command: next}} {
			reply := make(chan raft.RPCResponse, 1)
			rpc.RespChan = reply
			o.Deliver(rpc)
			if r := <-reply; r.Error != nil {
				t.Fatal(r.Error)
			}
		}
		if applied, end := o.Raft.AppliedIndex(), o.Raft.LastIndex(); applied != 6 || end != 6 {
			t.Errorf("with a tail up to %d: applied %d of %d entries, want 6 of 6", last, applied, end)
		}
	}
}
