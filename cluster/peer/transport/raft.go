package transport

import (
	"io"

	"github.com/hashicorp/raft"
)

// Raft carries raft's messages.
type Raft interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
	CloseStreams()
}

// NewRaft makes a transport over the port. The configuration's stream is set here.
func NewRaft(p *Port, c raft.NetworkTransportConfig) Raft {
	c.Stream = &raftStream{port: p, done: make(chan struct{})}
	t := raft.NewNetworkTransportWithConfig(&c)
	// The deadline of a snapshot covers sending it and the receiver's work: its share for each 4 MiB.
	t.TimeoutScale = 4 << 20
	return toNodes{t}
}

// toNodes has connections to nodes and not to addresses. The library keeps connections by the address that it dials. A
// member that is found elsewhere than the log says would share one with whoever the log has there next, and answer, or
// vote, for both.
type toNodes struct{ *raft.NetworkTransport }

const nodeEnd = "/" // between a node and its address; neither can hold it

func at(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + nodeEnd + addr
}

// AppendEntriesPipeline implements raft.Transport, as all that follow.
func (t toNodes) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	return t.NetworkTransport.AppendEntriesPipeline(id, at(id, addr))
}

// AppendEntries sends entries, or a heartbeat.
func (t toNodes) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return t.NetworkTransport.AppendEntries(id, at(id, addr), req, resp)
}

// RequestVote asks for a vote.
func (t toNodes) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.NetworkTransport.RequestVote(id, at(id, addr), req, resp)
}

// RequestPreVote asks whether there would be a vote.
func (t toNodes) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.NetworkTransport.RequestPreVote(id, at(id, addr), req, resp)
}

// InstallSnapshot sends a snapshot.
func (t toNodes) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, at(id, addr), req, resp, data)
}

// TimeoutNow asks a node to stand for election.
func (t toNodes) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, at(id, addr), req, resp)
}
