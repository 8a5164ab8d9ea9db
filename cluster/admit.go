package cluster

import (
	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

// admit refuses a peer that is not a member. It also runs for each request, because a connection can be older than
// the peer's removal.
func (n *Node) admit(m identity.Member) error {
	if err := n.port.Keys.Load().CheckCurrent(m); err != nil {
		return outcome.Refuse("%v", err)
	}
	if !n.synced.Load() { // the map lacks members, so the stored pins have decided
		return nil
	}

	rec, ok := n.State().Node(m.Node)
	if !ok {
		return outcome.Refuse("%v", identity.NotRegistered(m))
	}
	if membership.RoleOf(rec.Role) != m.Role {
		return outcome.Refuse("node %s is registered as a %s, but its certificate is for a %s: "+
			"empty its data directory and join it again", m.Node, rec.Role, m.Role)
	}
	return nil
}
