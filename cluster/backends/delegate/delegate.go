// Package delegate lets a frontend work without an administrator's rights on the backends. The leader runs the
// commands that need them, as move.authname: it looks up mailboxes, creates a new user's inbox, and copies annotations in a MOVE.
//
// None gives a compromised frontend much: it has the list of mailboxes already, and an inbox is created only if the map
// has none of that name.
package delegate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

var (
	callLookup      = service.Method[request, []cyrusadmin.Presence]{Name: "backend-lookup", Access: service.Frontends}
	callCreate      = service.Method[request, service.None]{Name: "backend-create-inbox", Access: service.Frontends}
	callAnnotations = service.Method[moved, bool]{Name: "backend-carry-annotations", Access: service.Frontends}
)

const (
	maxNames = 500 // in one call
	timeout  = 30 * time.Second
	// atOnce limits a frontend's outstanding calls, which share the link to the leader with its writes.
	atOnce = 8
)

// request names mailboxes on one backend. The namespace is the frontend's, because a coordinator need not have one
// configured. Names are bytes because JSON would alter invalid UTF-8.
type request struct {
	Server    mbox.Server    `json:"server"`
	Namespace mbox.Namespace `json:"namespace"`
	Names     [][]byte       `json:"names"`
}

// Service is both the frontend's client and the coordinator's handlers. Call Register before the node starts.
type Service struct {
	host  *service.Host
	admin backends.Admin
	turns chan struct{}
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, registry *backends.Registry) {
	s.host, s.admin, s.turns = h, registry.Admin(backends.ReachReturned).Verified(), make(chan struct{}, atOnce)
	h.Register(service.Service{Name: "delegate", Calls: []service.Call{
		callLookup.Handle(s.lookup),
		callCreate.Handle(s.create),
		callAnnotations.Handle(s.carryAnnotations),
	}})
}

// Lookup returns what a backend has under each name.
func (s *Service) Lookup(ctx context.Context, server mbox.Server, names []mbox.Name) (all []cyrusadmin.Presence, err error) {
	for batch := range slices.Chunk(names, maxNames) {
		found, err := atLeader(ctx, s, callLookup, s.request(server, batch))
		if err != nil {
			return nil, err
		}
		if len(found) != len(batch) {
			return nil, fmt.Errorf("the leader looked up %d of %d mailboxes", len(found), len(batch))
		}
		all = append(all, found...)
	}
	return all, nil
}

// LookupLeaderless is Lookup for a few names when there is no leader. The first coordinator with a result decides.
func (s *Service) LookupLeaderless(ctx context.Context, server mbox.Server, names []mbox.Name) (_ []cyrusadmin.Presence, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	coordinators := service.Nodes(s.host.State(), func(n fsm.Node) bool { return n.Role == fsm.RoleCoordinator })
	err = mbox.ErrUnavailable
	for r := range callLookup.Each(ctx, s.host, coordinators, s.request(server, names)) {
		if r.Err == nil {
			return r.Out, nil
		}
		err = r.Err
	}
	return nil, err
}

func (s *Service) request(server mbox.Server, names []mbox.Name) request {
	req := request{Server: server, Namespace: s.admin.Namespace()}
	for _, name := range names {
		req.Names = append(req.Names, []byte(name))
	}
	return req
}

// CreateInbox creates a user's inbox on a backend.
func (s *Service) CreateInbox(ctx context.Context, server mbox.Server, inbox mbox.Name) error {
	_, err := atLeader(ctx, s, callCreate, s.request(server, []mbox.Name{inbox}))
	return err
}

func atLeader[In, Out any](ctx context.Context, s *Service, call service.Method[In, Out], in In) (out Out, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case s.turns <- struct{}{}:
		defer func() { <-s.turns }()
	case <-ctx.Done():
		return out, ctx.Err()
	}

	out, err := call.Leader(ctx, s.host, in)
	if err != nil {
		return out, fmt.Errorf("through the leader: %w", err)
	}
	return out, nil
}

// asAdmin serves a frontend's request on a new connection.
func (s *Service) asAdmin(ctx context.Context, req request, run func(context.Context, *cyrusadmin.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := s.admin.In(req.Namespace).Dial(ctx, req.Server)
	if err != nil {
		return err
	}
	defer c.Close()
	return run(ctx, c)
}

func (s *Service) lookup(ctx context.Context, _ identity.Member, req request) (found []cyrusadmin.Presence, err error) {
	if len(req.Names) > maxNames {
		return nil, outcome.Refuse("%d mailboxes in one lookup; the limit is %d", len(req.Names), maxNames)
	}
	err = s.asAdmin(ctx, req, func(ctx context.Context, c *cyrusadmin.Client) error {
		for _, name := range req.Names {
			presence, err := c.Lookup(ctx, mbox.Name(name))
			if err != nil {
				return err
			}
			found = append(found, presence)
		}
		return nil
	})
	return found, err
}

func (s *Service) create(ctx context.Context, peer identity.Member, req request) (service.None, error) {
	if len(req.Names) != 1 || !isInbox(mbox.Name(req.Names[0])) {
		return nil, outcome.Refuse("a frontend may only create one inbox")
	}
	inbox := mbox.Name(req.Names[0])
	if _, exists := s.host.State().Get(inbox); exists { // also a missing one, whose mail an empty inbox would hide
		return nil, outcome.Refuse("%s is already in the map", inbox)
	}
	err := s.asAdmin(ctx, req, func(ctx context.Context, c *cyrusadmin.Client) error { return c.Create(ctx, inbox) })
	if err == nil {
		s.host.Log.Info("inbox created for a frontend", "mailbox", inbox, "backend", req.Server, "frontend", peer.Node)
	}
	return nil, err
}

// isInbox also excludes "/": with unixhierarchysep the backend would take user.jane/x for a folder of jane, and create it
// with an administrator's rights. Cyrus: mboxname.c, GOODCHARS, allows it in no internal name.
func isInbox(name mbox.Name) bool {
	return name.Validate() == nil && name.IsInbox() && !strings.Contains(string(name), "/")
}
