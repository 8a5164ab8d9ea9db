package service

import (
	"context"
	"encoding/json"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

var callRelay = Method[relayRequest, json.RawMessage]{Name: "relay", Access: AnyMember}

// relayRequest names one node, so that each response fits into a frame however many nodes there are.
type relayRequest struct {
	Node string          `json:"node"`
	Name string          `json:"name"`
	Body json.RawMessage `json:"body"`
}

// Relay is the call by which a coordinator passes on a frontend's request. Only Relayed calls are passed on.
func Relay(h *Host) Call {
	return callRelay.Handle(func(ctx context.Context, peer identity.Member, req relayRequest) (json.RawMessage, error) {
		c := h.calls[req.Name]
		if h.Role != identity.Coordinator || peer.Role != identity.Frontend || c.access != Relayed {
			return nil, outcome.Refuse("node %s does not relay %q for node %s", h.ID, req.Name, peer.Node)
		}
		rec, ok := h.State().Node(req.Node)
		if !ok {
			return nil, outcome.Refuse("node %s is not a member", req.Node)
		}

		ctx, cancel := context.WithTimeout(ctx, 3*CallTimeout)
		defer cancel()
		return Method[json.RawMessage, json.RawMessage]{Name: c.name, NotToAgents: c.skipsAgents}.Call(ctx, h, rec, req.Body)
	})
}

// relay sends a frontend's request to all other nodes through the leader. It returns nil if none responds: there is no
// leader, or it runs an older version.
func (m Method[In, Out]) relay(ctx context.Context, h *Host, in In) []Reply[Out] {
	if h.Role != identity.Frontend || m.Access != Relayed || h.LeaderLink == nil || admin.OwnOnly(ctx) {
		return nil
	}
	leader, err := h.LeaderLink(ctx)
	if err != nil {
		return nil
	}
	body, err := json.Marshal(in)
	if err != nil {
		return nil // this node's own reply has the error
	}

	others := Nodes(h.State(), func(n fsm.Node) bool { return n.ID != h.ID && m.sendsTo(h, n.ID) })
	replies := slices.Collect(Parallel(others, func(n fsm.Node) Reply[Out] {
		out, err := Method[relayRequest, Out]{Name: callRelay.Name}.OnLink(ctx, leader, relayRequest{n.ID, m.Name, body})
		return Reply[Out]{n, out, err}
	}))
	if !slices.ContainsFunc(replies, func(r Reply[Out]) bool { return r.Err == nil }) {
		return nil
	}
	return replies
}
