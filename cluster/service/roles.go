package service

import (
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// NotToAgents marks a call that agents have no part in. It is never sent to one, so an agent can neither read the
// request, nor respond as if it were a frontend.
func (c Call) NotToAgents() Call {
	c.skipsAgents = true
	return c
}

// sendsTo goes by the role in the registry, which a node cannot change.
func (h *Host) sendsTo(node, call string) bool {
	if !h.calls[call].skipsAgents || node == h.ID {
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
