package replica

import (
	"io"

	"github.com/hashicorp/raft"
)

// Overlap handles a leader's requests for entries that this node has already applied. A leader sends them after a lost
// reply, or when it searches for the end of this node's log.
//
// hashicorp/raft v1.7.3 checks such requests against the log alone (raft.go, appendEntries), which lacks whatever a
// snapshot covers. It rejects them, the leader falls back to its own snapshot, and installSnapshot accepts that however old
// it is. The node then loops: its map stands still or moves backwards.
//
// Applied entries are committed, so every current leader has the same ones (Raft's leader completeness property) and they
// need no check. Raft still rejects a request from an earlier term.
type Overlap struct {
	Raft interface {
		AppliedIndex() uint64
		LastIndex() uint64
	}
	Log  raft.LogStore
	Loop chan<- raft.RPC // raft's main loop
	Done <-chan struct{} // closed when raft has stopped

	discarded uint64 // the last entry that discardConflicting has deleted; raft may have cached its term
}

// Deliver passes a request to raft, without the part that is already applied. Calls must not be concurrent.
func (o *Overlap) Deliver(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command = o.trim(req)
	case *raft.InstallSnapshotRequest:
		if !o.skip(rpc, req) {
			o.install(rpc, req)
		}
		return
	}
	o.send(rpc)
}

func (o *Overlap) send(rpc raft.RPC) {
	select {
	case o.Loop <- rpc:
	case <-o.Done:
	}
}

// trim removes applied entries from a request. Raft does not check the predecessor if PrevLogEntry is 0.
func (o *Overlap) trim(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	applied := o.Raft.AppliedIndex()
	followsLog := req.PrevLogEntry == o.Raft.LastIndex() && req.PrevLogEntry != o.discarded
	if req.PrevLogEntry > applied || followsLog {
		return req
	}
	known := min(applied-req.PrevLogEntry, uint64(len(req.Entries)))
	term := req.PrevLogTerm
	if known > 0 {
		term = req.Entries[known-1].Term
	}
	// An uncommitted entry from before a snapshot was installed, or one that murderd recover discarded.
	if own := new(raft.Log); o.Log.GetLog(req.PrevLogEntry+known, own) == nil && own.Term != term {
		return req
	}
	trimmed := *req
	trimmed.PrevLogEntry, trimmed.PrevLogTerm, trimmed.Entries = 0, 0, req.Entries[known:]
	// Raft would otherwise commit local entries beyond the request, which nothing has compared with the leader's.
	trimmed.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	return &trimmed
}

// skip acknowledges a snapshot that is older than the local map without installing it, and reports whether it did.
func (o *Overlap) skip(rpc raft.RPC, req *raft.InstallSnapshotRequest) bool {
	// A heartbeat makes raft check the sender's term, and finish the requests that came before.
	reply := make(chan raft.RPCResponse, 1)
	o.send(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}, RespChan: reply})
	select {
	case r := <-reply:
		heartbeat, ok := r.Response.(*raft.AppendEntriesResponse)
		if !ok || !heartbeat.Success || req.LastLogIndex >= o.Raft.AppliedIndex() {
			return false
		}
		_, err := io.Copy(io.Discard, rpc.Reader) // the connection is reused
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: heartbeat.RPCHeader, Term: heartbeat.Term, Success: err == nil}, err)
	case <-o.Done:
	}
	return true
}

// install has raft install a snapshot, and cleans up the log before the leader gets the response.
func (o *Overlap) install(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	reply := make(chan raft.RPCResponse, 1)
	o.send(raft.RPC{Command: req, Reader: rpc.Reader, RespChan: reply})

	select {
	case r := <-reply:
		if installed, ok := r.Response.(*raft.InstallSnapshotResponse); ok && installed.Success {
			r.Error = o.discardConflicting(req)
		}
		rpc.Respond(r.Response, r.Error)
	case <-o.Done:
	}
}

// discardConflicting deletes the entries that an installed snapshot covers, if they end with a former leader's uncommitted ones.
// Raft keeps them, rejects the entries after the snapshot, and gets the snapshot again (hashicorp/raft issue 697).
func (o *Overlap) discardConflicting(snapshot *raft.InstallSnapshotRequest) error {
	var own raft.Log
	found := o.Log.GetLog(snapshot.LastLogIndex, &own) == nil
	if !found || own.Term == snapshot.LastLogTerm {
		return nil
	}

	first, err := o.Log.FirstIndex()
	if err != nil {
		return err
	}
	o.discarded = own.Index
	return o.Log.DeleteRange(first, own.Index)
}
