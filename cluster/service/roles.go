package service

import (
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// sendsTo goes by the role in the registry, which a node cannot change.
func (m Method[In, Out]) sendsTo(h *Host, node string) bool {
	if !m.NotToAgents || node == h.ID {
		return true
	}
	rec, known := h.State().Node(node)
	return known && rec.Role != fsm.RoleAgent
}

func (c Call) checkCaller(peer identity.Member) error {
	switch {
	case c.access == AnyMember, c.access == Frontends && peer.Role == identity.Frontend:
		return nil
	case c.access == Frontends && peer.Role == identity.Agent:
		return outcome.Refuse("node %s has the role %s and serves no users", peer.Node, peer.Role)
	}
	return RequireCoordinator(peer, c.name)
}
