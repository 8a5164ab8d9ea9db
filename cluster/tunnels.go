package cluster

import (
	"murder/cluster/peer/identity"
	"murder/fsm"
)

// agentTunnels lets an agent and a coordinator connect through another coordinator. An agent needs that because its backend
// has no other MUPDATE server. The clients of other nodes can go elsewhere.
type agentTunnels struct {
	self  string
	state func() *fsm.View
}

// Via implements transport.Tunnels.
func (t agentTunnels) Via(target string) (addrs []string) {
	v := t.state()
	if !agentAndCoordinator(v, t.self, target) {
		return nil
	}
	for n := range v.Nodes {
		if n.Role == fsm.RoleCoordinator && n.ID != t.self && n.ID != target {
			addrs = append(addrs, n.Address)
		}
	}
	return addrs
}

// Target implements transport.Tunnels.
func (t agentTunnels) Target(client identity.Member, target string) (addr string, ok bool) {
	v := t.state()
	if !hasRole(v, t.self, fsm.RoleCoordinator) || !agentAndCoordinator(v, client.Node, target) {
		return "", false
	}
	n, _ := v.Node(target)
	return n.Address, true
}

func agentAndCoordinator(v *fsm.View, a, b string) bool {
	return hasRole(v, a, fsm.RoleAgent) && hasRole(v, b, fsm.RoleCoordinator) ||
		hasRole(v, b, fsm.RoleAgent) && hasRole(v, a, fsm.RoleCoordinator)
}

func hasRole(v *fsm.View, node string, role fsm.Role) bool {
	n, ok := v.Node(node)
	return ok && n.Role == role
}
