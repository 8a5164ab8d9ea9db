package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
	"murder/fsm"
)

// serverChange is one difference between Raft's configuration and the registry.
type serverChange struct {
	id       raft.ServerID
	from, to raft.ServerAddress // from is empty for a new server, and to for a removed one
}

// reconcile makes at most one change, because Raft allows one at a time. A change that fails does not hold up the others.
func (m *Members) reconcile(ctx context.Context) error {
	v, servers := m.Copy.View(), lead.Servers(m.Raft)
	if _, ok := v.Node(m.ID); !ok {
		return nil // a new cluster, whose registry is still empty
	}

	var failures error
	for _, change := range serverChanges(servers, slices.Collect(v.Nodes), v.ClusterVersion()) {
		err := m.applyChange(ctx, change)
		if err == nil {
			m.kickSoon()
			return failures
		}
		failures = errors.Join(failures, fmt.Errorf("node %s: %w", change.id, err))
	}
	return errors.Join(failures, m.promote(ctx, lead.Servers(m.Raft)))
}

// serverChanges lists the possible next changes. Removals come first, because they free addresses.
func serverChanges(servers []raft.Server, registered []fsm.Node, version uint32) (changes []serverChange) {
	current := make(map[raft.ServerID]raft.ServerAddress)
	for _, s := range servers {
		current[s.ID] = s.Address
		if !slices.ContainsFunc(registered, func(rec fsm.Node) bool { return rec.ID == string(s.ID) }) {
			changes = append(changes, serverChange{id: s.ID, from: s.Address})
		}
	}

	for _, rec := range registered {
		id, want := raft.ServerID(rec.ID), raftAddress(servers, rec, version)
		if current[id] != want {
			changes = append(changes, serverChange{id: id, from: current[id], to: want})
		}
	}
	return changes
}

// raftAddress returns a spelling of a node's address that no other server has.
//
// Raft refuses two equal addresses (configuration.go, checkConfiguration), so two nodes could never swap theirs, and a stopped node
// would block its old one. Leading zeros in the port give another string for the same endpoint (net/port.go, parsePort). Sharing an
// endpoint is safe, because every connection verifies the node's ID.
func raftAddress(servers []raft.Server, rec fsm.Node, version uint32) raft.ServerAddress {
	if version < 2 { // release 0.1.0 may take part, which does not verify it
		return raft.ServerAddress(rec.Address)
	}

	addr, port := raft.ServerAddress(rec.Address), strings.LastIndex(rec.Address, ":")+1
	for slices.ContainsFunc(servers, func(s raft.Server) bool { return s.Address == addr && string(s.ID) != rec.ID }) {
		addr = addr[:port] + "0" + addr[port:]
	}
	return addr
}

func (m *Members) applyChange(ctx context.Context, c serverChange) error {
	id, address := string(c.id), string(c.to)
	switch {
	case c.to == "":
		m.Log.Info("removing node", "peer", id)
		return m.forgetServer(ctx, id)
	case c.from == "":
		m.Log.Info("adding node", "peer", id, "address", address)
		return lead.Await(ctx, m.Raft.AddNonvoter(c.id, c.to, 0, lead.CallLimit))
	}

	// A voter keeps its vote (configuration.go, nextConfiguration).
	m.Log.Info("node has a new address", "peer", id, "address", address)
	err := lead.Await(ctx, m.Raft.AddNonvoter(c.id, c.to, 0, lead.CallLimit))
	return m.audit(err, id, "got a new cluster address ("+address+")")
}
