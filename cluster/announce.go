package cluster

import (
	"context"
	"errors"
	"maps"

	"murder/cluster/consensus/commit"
	"murder/cluster/members/membership"
	"murder/cluster/migration"
	"murder/cluster/peer/identity"
	"murder/fsm"
)

// record is what the registry shall say about this node.
func (n *Node) record(e *engine) fsm.Node {
	services := n.cfg.Services
	if g := n.gossip.Load(); g != nil {
		services = withService(services, gossipService, g.Address)
	}
	if m := n.cfg.Migration; m != nil {
		services = withService(services, migration.Advertised, m.Master)
	}
	state := fsm.NodeActive
	if n.draining.Load() {
		state = fsm.NodeDraining
	}
	return fsm.Node{
		ID: n.cfg.NodeID, Role: membership.RoleInMap(e.identity.Role), State: state,
		Address: n.port.Advertise, Services: services,
		DurableLog: e.identity.Role == identity.Coordinator,
		MinCluster: minCluster, MaxCluster: maxCluster, BinaryVersion: n.cfg.BinaryVersion,
	}
}

// withService returns a copy of a list of services that has one more.
func withService(services map[string]string, name, address string) map[string]string {
	more := map[string]string{name: address}
	maps.Copy(more, services)
	return more
}

// announce brings the registry up to date with this node. Before the copy is complete, and while the
// leader does not reach this node, it is the leader that knows the registry: a node that is not where the
// registry says gets no entries that could tell it so.
func (n *Node) announce(ctx context.Context, e *engine) error {
	return register(ctx, n, e, !n.synced.Load() || n.sought.Load() != nil)
}

// register writes this node's record if it differs from the local one, or with askLeader from the leader's. The leader and
// this node's other goroutines write it too, so after a conflict it starts again from the leader's.
func register(ctx context.Context, n *Node, e *engine, askLeader bool) error {
	var conflict error
	for {
		// A snapshot can be older than this node's join. Without the leader's record, it would erase its admission number.
		have, known := n.State().Node(n.cfg.NodeID)
		if (askLeader || !known) && n.leading.Load() == nil {
			var err error
			have, err = callRecord.LeaderOnce(ctx, n.host, struct{}{})
			if err != nil {
				return err
			}
		}
		if conflict != nil && have.ID == "" { // it was removed, and must not register again
			return conflict
		}
		err := updateRecord(ctx, n, have, n.record(e))
		if refused, ok := errors.AsType[*commit.RefusedError](err); !ok || refused.Refusal != fsm.RefusedChanged || ctx.Err() != nil {
			return err
		}
		conflict, askLeader = err, true
	}
}

func updateRecord(ctx context.Context, n *Node, have, want fsm.Node) error {
	want.Attributes = have.Attributes
	if n.State().ClusterVersion() >= fsm.Version6 {
		want = want.InZone(n.cfg.Zone).WithAddressing(n.cfg.Addressing)
	}
	// Until version 7 an agent may write anything, so its word counts. This record also allows the finalization.
	if n.State().ClusterVersion() < fsm.Version7 {
		want = want.WithBackends(n.cfg.Backends)
	}

	if have.Role == want.Role && have.State == want.State && have.Address == want.Address && maps.Equal(have.Attributes, want.Attributes) &&
		maps.Equal(have.Services, want.Services) && have.DurableLog == want.DurableLog &&
		have.MinCluster == want.MinCluster && have.MaxCluster == want.MaxCluster && have.BinaryVersion == want.BinaryVersion {
		return nil
	}
	if n.leading.Load() != nil { // server.propose checks the other nodes
		if err := n.clones.CheckMove(ctx, want.ID, want.Address); err != nil {
			return err
		}
	}
	// Others change the attributes, or remove the record: what was read may be old by now, and is sent on the
	// condition that it is not.
	want.Index = have.Index
	results, _, err := n.proposer.Do(ctx, "", fsm.RegisterNode{Node: want})
	if err == nil {
		err = commit.Refused(results[0])
	}
	return err
}

// propose makes one command happen exactly once; a refusal is an error.
func (n *Node) propose(ctx context.Context, c fsm.Command) error {
	results, index, err := n.proposer.Do(ctx, "", c)
	if err != nil {
		return err
	}
	if err := commit.Refused(results[0]); err != nil {
		return err
	}
	return n.replica.Wait(ctx, index)
}
