package service

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

const callRelay = "relay"

// relayRequest names one node, so that each response fits into a frame however many nodes there are.
type relayRequest struct {
	Node string          `json:"node"`
	Name string          `json:"name"`
	Body json.RawMessage `json:"body"`
}

// Relay is the call by which a coordinator passes on a frontend's request. Only Relayed calls are passed on.
func Relay(h *Host) Call {
	return Handle(callRelay, AnyMember, func(ctx context.Context, peer identity.Member, req relayRequest) (out json.RawMessage, err error) {
		if h.Role != identity.Coordinator || peer.Role != identity.Frontend || h.calls[req.Name].access != Relayed {
			return nil, outcome.Refuse("node %s does not relay %q for node %s", h.ID, req.Name, peer.Node)
		}
		rec, ok := h.State().Node(req.Node)
		if !ok {
			return nil, outcome.Refuse("node %s is not a member", req.Node)
		}
		ctx, cancel := context.WithTimeout(ctx, 3*CallTimeout)
		defer cancel()
		err = h.Call(ctx, rec.ID, rec.Address, req.Name, req.Body, &out)
		return out, err
	})
}

// relay sends a frontend's request to all other nodes through the leader. It returns nil if none responds: there is no
// leader, or it runs an older version.
func (h *Host) relay(ctx context.Context, name string, body []byte) []Reply {
	if h.Role != identity.Frontend || h.calls[name].access != Relayed || h.LeaderLink == nil || admin.OwnOnly(ctx) {
		return nil
	}
	leader, err := h.LeaderLink(ctx)
	if err != nil {
		return nil
	}
	var replies []Reply
	for rec := range h.State().Nodes {
		if rec.ID != h.ID && h.sendsTo(rec.ID, name) {
			replies = append(replies, Reply{Node: rec.ID})
		}
	}
	var wg sync.WaitGroup
	for i := range replies {
		wg.Go(func() {
			r := &replies[i]
			r.Err = leader.Call(ctx, callRelay, relayRequest{r.Node, name, body}, &r.Body)
		})
	}
	wg.Wait()
	if !slices.ContainsFunc(replies, func(r Reply) bool { return r.Err == nil }) {
		return nil
	}
	return replies
}

// Surveyed is what the nodes responded to a call that returns a list.
type Surveyed[T any] struct {
	Items   []T
	Missing map[string]string // why a node gave none
	Only    string            // this node, if it could not query the others
}

// Survey is AskAll for a call that returns a list. It concatenates the lists.
func Survey[T any](ctx context.Context, h *Host, name string, in any) (Surveyed[T], error) {
	replies, err := h.AskAll(ctx, name, in)
	if err != nil {
		return Surveyed[T]{}, err
	}
	s := Surveyed[T]{Missing: make(map[string]string)}
	if h.Role != identity.Coordinator && len(replies) == 1 {
		s.Only = h.ID
	}
	for _, r := range replies {
		var some []T
		if r.Err == nil && len(r.Body) > 0 {
			r.Err = json.Unmarshal(r.Body, &some)
		}
		if r.Err != nil {
			s.Missing[r.Node] = r.Err.Error()
		}
		s.Items = append(s.Items, some...)
	}
	return s, nil
}
