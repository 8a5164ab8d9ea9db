package cluster

import (
	"context"

	"murder/cluster/admin"
	"murder/cluster/consensus/compare"
	"murder/cluster/members/membership"
	"murder/cluster/members/rollback"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

const askLimit = service.CallTimeout

var (
	callDigest   = service.Method[compare.Request, compare.Answer]{Name: "digest", Access: service.AnyMember}
	callRecord   = service.Method[struct{}, fsm.Node]{Name: "record", Access: service.AnyMember}
	callJoin     = service.Method[membership.JoinRequest, membership.JoinAnswer]{Name: "join", Access: service.Coordinators}
	callTransfer = service.Method[admin.TransferRequest, service.None]{Name: "transfer", Access: service.Coordinators}
)

// calls are the requests about the node itself and about membership. A feature declares its own in its service.
func (n *Node) calls() []service.Call {
	setService := func(do string) service.Call {
		return membership.CallDrain(do).Handle(func(ctx context.Context, _ identity.Member, _ struct{}) (service.None, error) {
			return nil, n.standDownOrBack(ctx, do)
		})
	}
	return []service.Call{
		service.CallStatus.Handle(func(context.Context, identity.Member, struct{}) (admin.NodeStatus, error) {
			return n.ownStatus(), nil
		}),
		callDigest.Handle(func(ctx context.Context, _ identity.Member, req compare.Request) (compare.Answer, error) {
			return n.copies.Answer(ctx, req)
		}),
		rollback.Call.Handle(func(_ context.Context, peer identity.Member, req rollback.Notice) (service.None, error) {
			e := n.engine.Load()
			if e == nil {
				return nil, outcome.NotProposed("node %s is still starting", n.cfg.NodeID)
			}
			return nil, n.lost(e, peer.Node, req)
		}),
		setService("drain"),
		setService("undrain"),

		// The rest is for the leader. Another node never forwards what was forwarded to it.
		callRecord.Handle(func(_ context.Context, peer identity.Member, _ struct{}) (fsm.Node, error) {
			if n.leading.Load() == nil {
				return fsm.Node{}, n.notLeading()
			}
			rec, _ := n.State().Node(peer.Node)
			return rec, nil
		}),
		callJoin.Handle(func(ctx context.Context, _ identity.Member, req membership.JoinRequest) (membership.JoinAnswer, error) {
			m := n.leading.Load()
			if m == nil {
				return membership.JoinAnswer{}, n.notLeading()
			}
			if err := refuseIfClaimed(n); err != nil {
				return membership.JoinAnswer{}, err
			}
			return m.TakeIn(ctx, req)
		}),
		membership.CallChange.Handle(func(ctx context.Context, peer identity.Member, req membership.Request) (service.None, error) {
			if err := service.RequireCoordinator(peer, membership.CallChange.Name); err != nil && !req.Leaving(peer.Node) {
				return nil, err
			}
			m := n.leading.Load()
			if m == nil {
				return nil, n.notLeading()
			}
			return nil, m.Change(ctx, req)
		}),
		membership.CallFinalize.Handle(func(ctx context.Context, _ identity.Member, _ struct{}) (admin.FinalizeAnswer, error) {
			m := n.leading.Load()
			if m == nil {
				return admin.FinalizeAnswer{}, n.notLeading()
			}
			return m.Finalize(ctx)
		}),
		callTransfer.Handle(func(ctx context.Context, _ identity.Member, req admin.TransferRequest) (service.None, error) {
			if n.leading.Load() == nil {
				return nil, n.notLeading()
			}
			return nil, n.transferTo(ctx, req.To)
		}),
	}
}
