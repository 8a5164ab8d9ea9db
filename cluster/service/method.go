package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/fsm"
	"murder/internal/mbox"
)

// CallTimeout is how long a node may take to respond to a call that needs no other node.
const CallTimeout = time.Second

// Method declares a request that nodes send each other, in JSON. Its name and types are part of the protocol between releases.
type Method[In, Out any] struct {
	Name   string
	Access Access
	// NotToAgents marks a call that agents have no part in. It is never sent to one, so an agent can neither read the
	// request, nor respond as if it were a frontend.
	NotToAgents bool
	// Waiting marks a call that is sent for each client, and mostly waits. Such calls have a limit of their own, and delay no others.
	Waiting bool
}

// None is the request or response of a call that has none.
type None *struct{}

// CallStatus returns what a node reports about itself.
var CallStatus = Method[struct{}, admin.NodeStatus]{Name: "status", Access: AnyMember}

// Handle returns an entry for Service.Calls. An error of the handler reaches the caller as a refusal, unless it is an *outcome.Failure.
func (m Method[In, Out]) Handle(handler func(ctx context.Context, peer identity.Member, in In) (Out, error)) Call {
	handle := func(ctx context.Context, peer identity.Member, body []byte) (any, error) {
		var in In
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, outcome.Refuse("request: %v", err)
		}
		return handler(ctx, peer, in)
	}
	return Call{name: m.Name, access: m.Access, skipsAgents: m.NotToAgents, waits: m.Waiting, handle: handle}
}

// Call sends one request to a node, which may be this one: a node may ask itself anything. It uses only the node's ID and address.
func (m Method[In, Out]) Call(ctx context.Context, h *Host, node fsm.Node, in In) (out Out, _ error) {
	if !m.sendsTo(h, node.ID) {
		return out, outcome.Refuse("node %.80q is neither a frontend nor a coordinator", node.ID)
	}
	if node.ID != h.ID {
		l, err := h.Links.Get(ctx, node.ID, node.Address)
		if err != nil {
			return out, err
		}
		return m.OnLink(ctx, l, in)
	}

	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	response, err := h.dispatch(ctx, identity.Member{Node: h.ID, Role: h.Role}, m.Name, body)
	if err != nil {
		return out, err
	}
	err = json.Unmarshal(response, &out)
	return out, err
}

// OnLink sends one request to the node at the other end of a link, whatever its role.
func (m Method[In, Out]) OnLink(ctx context.Context, l *transport.Link, in In) (none Out, _ error) {
	var out Out
	if err := l.Call(ctx, m.Name, in, &out); err != nil {
		return none, err // a malformed response may have filled a part of out
	}
	return out, nil
}

// Leader sends a request to the leader, which may be this node, and retries until it gets a definite response or
// ctx ends. The request must be idempotent. After a success, State normally shows its effect.
func (m Method[In, Out]) Leader(ctx context.Context, h *Host, in In) (out Out, err error) {
	gaveUp := mbox.ErrUnavailable
	for failures := 0; ; failures++ {
		if _, err = h.Leading(); err == nil {
			out, err = m.Call(ctx, h, fsm.Node{ID: h.ID}, in)
		} else {
			out, err = m.LeaderOnce(ctx, h, in)
		}
		if err == nil {
			h.catchUp(ctx)
			return out, nil
		}

		var f *outcome.Failure
		if !errors.As(err, &f) || f.Class == outcome.ClassRefused {
			return out, err
		}
		if f.Class == outcome.ClassUnknown {
			gaveUp = mbox.ErrUnknownOutcome
		}
		if h.Pause(ctx, failures) != nil {
			return out, fmt.Errorf("%w (%s)", gaveUp, f.Text)
		}
	}
}

// LeaderOnce sends one request to the leader, and does not wait for an election. It fails if this node leads.
func (m Method[In, Out]) LeaderOnce(ctx context.Context, h *Host, in In) (out Out, _ error) {
	l, err := h.LeaderLink(ctx)
	if err != nil {
		return out, err
	}
	return m.OnLink(ctx, l, in)
}

// catchUp waits briefly for the local replica. The call has succeeded whether or not the replica follows.
func (h *Host) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, _ = h.Barrier(ctx)
}

// Node returns a node's record. Without a record it has only the ID, which is enough to call this node or use an open link.
func (h *Host) Node(id string) fsm.Node {
	rec, _ := h.State().Node(id)
	rec.ID = id
	return rec
}
