package service

import (
	"context"
	"encoding/json"
	"errors"
	"runtime/debug"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

// Access is the role that a caller's certificate must have.
type Access int

// The access levels. The zero value is the stricter one.
const (
	Coordinators Access = iota
	AnyMember
	// Relayed is Coordinators, but the leader also sends the call on behalf of a frontend: see AskAll.
	Relayed
	// TokenHolders is Coordinators, and anyone without a certificate. The handler must verify a join token.
	TokenHolders
	// Frontends is Coordinators and frontends.
	Frontends
)

// Call is a Method with its handler.
type Call struct {
	name   string
	access Access
	waits  bool
	handle func(ctx context.Context, peer identity.Member, body []byte) (any, error)

	skipsAgents bool
}

// RequireCoordinator refuses any other peer. It is for handlers whose access level depends on the request.
func RequireCoordinator(peer identity.Member, call string) error {
	if peer.Role != identity.Coordinator {
		return outcome.Refuse("node %s has the role %s, and only coordinators may do this (request %q): run the command on a coordinator", peer.Node, peer.Role, call)
	}
	return nil
}

// Serve answers a call of an authenticated member.
func (h *Host) Serve(ctx context.Context, peer identity.Member, name string, body []byte) (json.RawMessage, error) {
	if c, ok := h.calls[name]; ok {
		if err := c.checkCaller(peer); err != nil {
			return nil, err
		}
	}
	return h.dispatch(ctx, peer, name, body)
}

// ServeTokenHolder answers a call of a peer that has not authenticated.
func (h *Host) ServeTokenHolder(ctx context.Context, name string, body []byte) (json.RawMessage, error) {
	if h.Role != identity.Coordinator || h.calls[name].access != TokenHolders {
		return nil, outcome.Refuse("the request %.40q needs a node's certificate", name)
	}
	return h.dispatch(ctx, identity.Member{}, name, body)
}

// ErrPanic is the error of a call whose handler has panicked. Otherwise one request could stop each leader in turn.
var ErrPanic = errors.New("internal error; see the log of the node that was called")

func (h *Host) dispatch(ctx context.Context, peer identity.Member, name string, body []byte) (_ json.RawMessage, err error) {
	defer func() {
		if p := recover(); p != nil {
			h.Log.Error("panic in a request", "call", name, "peer", peer.Node, "err", p, "stack", string(debug.Stack()))
			err = ErrPanic
		}
	}()

	c, ok := h.calls[name]
	if !ok {
		return nil, outcome.Refuse("node %s does not support the request %q: it may run an older version", h.ID, name)
	}
	out, err := c.handle(ctx, peer, body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}
