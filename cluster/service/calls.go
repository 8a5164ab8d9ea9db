package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/internal/mbox"
)

// CallTimeout is how long a node may take to respond to a call that needs no other node.
const CallTimeout = time.Second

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

// Call is a request that nodes send each other, in JSON. Its name and types are part of the protocol between releases.
type Call struct {
	name   string
	access Access
	waits  bool
	handle func(ctx context.Context, peer identity.Member, body []byte) (any, error)

	skipsAgents bool
}

// None is the request or response of a call that has none.
type None *struct{}

// Handle declares a call. An error of the handler reaches the caller as a refusal, unless it is an *outcome.Failure.
func Handle[In, Out any](name string, access Access, handler func(ctx context.Context, peer identity.Member, in In) (Out, error)) Call {
	return Call{name: name, access: access, handle: func(ctx context.Context, peer identity.Member, body []byte) (any, error) {
		var in In
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, outcome.Refuse("request: %v", err)
		}
		return handler(ctx, peer, in)
	}}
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

// Call sends one request to a node, which may be this one: a node may ask itself anything. out may be nil.
func (h *Host) Call(ctx context.Context, node, address, name string, in, out any) error {
	if !h.sendsTo(node, name) {
		return outcome.Refuse("node %.80q is neither a frontend nor a coordinator", node)
	}
	if node != h.ID {
		l, err := h.Links.Get(ctx, node, address)
		if err != nil {
			return err
		}
		return l.Call(ctx, name, in, out)
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	response, err := h.dispatch(ctx, identity.Member{Node: h.ID, Role: h.Role}, name, body)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(response, out)
}

// CallLeader sends a request to the leader, which may be this node, and retries until it gets a definite response or
// ctx ends. The request must be idempotent. After a success, State normally shows its effect.
func (h *Host) CallLeader(ctx context.Context, name string, in, out any) error {
	gaveUp := mbox.ErrUnavailable
	for failures := 0; ; failures++ {
		_, err := h.Leading()
		if err == nil {
			err = h.Call(ctx, h.ID, "", name, in, out)
		} else {
			var l *transport.Link
			if l, err = h.LeaderLink(ctx); err == nil {
				err = l.Call(ctx, name, in, out)
			}
		}
		if err == nil {
			h.catchUp(ctx)
			return nil
		}
		var f *outcome.Failure
		if !errors.As(err, &f) || f.Class == outcome.ClassRefused {
			return err
		}
		if f.Class == outcome.ClassUnknown {
			gaveUp = mbox.ErrUnknownOutcome
		}
		if h.Pause(ctx, failures) != nil {
			return fmt.Errorf("%w (%s)", gaveUp, f.Text)
		}
	}
}

// catchUp waits briefly for the local replica. The call has succeeded whether or not the replica follows.
func (h *Host) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, _ = h.Barrier(ctx)
}

// Reply is one node's response to AskAll.
type Reply struct {
	Node string
	Body json.RawMessage
	Err  error // the node was unreachable, or refused
}

// AskAll sends a request to every member and returns the replies, sorted by node ID. Only a coordinator may query other
// nodes. A frontend sends a Relayed call through the leader; otherwise a node gets just its own reply.
func (h *Host) AskAll(ctx context.Context, name string, in any) ([]Reply, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	replies, addrs := []Reply{{Node: h.ID}}, []string{""}
	if h.Member() && h.Role == identity.Coordinator {
		replies, addrs = nil, nil
		for rec := range h.State().Nodes {
			if h.sendsTo(rec.ID, name) {
				replies, addrs = append(replies, Reply{Node: rec.ID}), append(addrs, rec.Address)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 3*CallTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range replies {
		wg.Go(func() {
			r := &replies[i]
			r.Err = h.Call(ctx, r.Node, addrs[i], name, json.RawMessage(body), &r.Body)
		})
	}
	relayed := h.relay(ctx, name, body)
	wg.Wait()
	replies = append(replies, relayed...)
	slices.SortFunc(replies, func(a, b Reply) int { return strings.Compare(a.Node, b.Node) })
	return replies, nil
}

// Gather is Survey for callers that need only the items, and why nodes gave none.
func Gather[T any](ctx context.Context, h *Host, name string, in any) (all []T, missing map[string]string, err error) {
	s, err := Survey[T](ctx, h, name, in)
	return s.Items, s.Missing, err
}
