// Package grants decides for which backends an agent may write; package fsm enforces it.
//
// When Cyrus logs in at its agent, the agent shows that login's secret to the leader, and is granted the identity's
// servers. The replicated state has only verifiers, so a join token or another host's agent gains nothing. An operator
// grants what the coordinators cannot verify.
package grants

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/mbox"
)

var callClaim = service.Method[claim, service.None]{Name: "claim-backends", Access: service.AnyMember}

const (
	// guessPause is how long the leader ignores an agent's claims after a wrong secret.
	guessPause  = time.Second
	maxBackends = 48  // of one agent; a node's record has 64 attributes
	maxName     = 240 // an attribute's key has 256 bytes
)

// Verifier returns the servers of the MUPDATE identity to which a secret belongs, or none. An error is temporary.
type Verifier func(ctx context.Context, identity string, secret auth.Secret) ([]mbox.Server, error)

// Service is both the leader's and the agent's side. Call Register before the node starts.
type Service struct {
	host   *service.Host
	verify Verifier

	mu      sync.Mutex
	paused  map[string]time.Time // on the leader: until when, by agent
	logins  map[string]login     // on an agent: the latest of each identity
	refused mbox.Server          // on an agent: for which the last write was not permitted
}

// Grant lists the backends for which an agent may write.
type Grant struct {
	Node     string        `json:"node"`
	Backends []mbox.Server `json:"backends"` // "*" means all
}

type claim struct {
	Identity string      `json:"identity"`
	Secret   auth.Secret `json:"secret"`
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, verify Verifier) {
	s.host, s.verify = h, verify
	s.paused, s.logins = map[string]time.Time{}, map[string]login{}
	h.Register(service.Service{Name: "grants", Findings: s.findings,
		Calls: []service.Call{callClaim.Handle(s.serveClaim)}})
}

func (s *Service) serveClaim(ctx context.Context, peer identity.Member, c claim) (service.None, error) {
	if _, err := s.host.Leading(); err != nil {
		return nil, err
	}
	if peer.Role != identity.Agent {
		return nil, outcome.Refuse("node %s is not an agent", peer.Node)
	}

	servers, err := s.check(ctx, peer.Node, c)
	if err != nil {
		return nil, err
	}

	for _, server := range servers {
		if s.host.State().WritesFor(peer.Node, server) {
			continue
		}
		if err := s.host.Propose(ctx, fsm.GrantBackend(peer.Node, server)); err != nil {
			return nil, outcome.NotProposed("granting %s: %v", server, err)
		}
		s.host.Audit(admin.SiteEvent{Subject: peer.Node,
			Text: fmt.Sprintf("may write for a backend (%s, after a login of %s)", server, c.Identity)})
	}
	return nil, nil
}

// check verifies one claim of an agent at a time, so that claims are no way to guess passwords.
func (s *Service) check(ctx context.Context, agent string, c claim) ([]mbox.Server, error) {
	s.mu.Lock()
	paused := time.Now().Before(s.paused[agent])
	if !paused {
		s.paused[agent] = time.Now().Add(guessPause)
	}
	s.mu.Unlock()
	if paused {
		return nil, outcome.NotProposed("node %s has just sent another login", agent)
	}

	servers, err := s.verify(ctx, c.Identity, c.Secret)
	if err != nil {
		return nil, outcome.NotProposed("verifying a MUPDATE login: %v", err)
	}
	if len(servers) == 0 {
		return nil, outcome.Refuse("the leader cannot verify the MUPDATE login of %.80q", c.Identity)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.paused, agent)
	return servers, nil
}

func (s *Service) show(node string) (Grant, error) {
	rec, _ := s.host.State().Node(node)
	if rec.Role != fsm.RoleAgent {
		return Grant{}, &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("%.80q is not an agent", node),
			Hint: "murderctl node list shows the agents"}
	}
	return Grant{node, append([]mbox.Server{}, rec.Backends()...)}, nil
}

func (s *Service) replace(ctx context.Context, want Grant) (Grant, error) {
	invalid := func(server mbox.Server) bool {
		at := mbox.Location(server)
		return at.Validate() != nil || at.Server() != server || len(server) > maxName
	}
	if len(want.Backends) > maxBackends || slices.ContainsFunc(want.Backends, invalid) {
		return Grant{}, &admin.Error{Code: http.StatusBadRequest,
			Message: fmt.Sprintf("give at most %d servernames, as murderctl backend list shows them", maxBackends)}
	}

	if _, err := s.host.Barrier(ctx); err != nil {
		return Grant{}, err
	}
	have, err := s.show(want.Node)
	if err != nil {
		return Grant{}, err
	}
	admin.Describe(ctx, want.Node, fmt.Sprint(want.Backends))
	if err := checkReplacement(s.host.State(), have.Backends, want.Backends); err != nil {
		return Grant{}, err
	}

	// Granting first keeps the agent writing while "*" is replaced by its backend.
	var changes []fsm.SetNodeAttribute
	for _, server := range want.Backends {
		changes = append(changes, fsm.GrantBackend(want.Node, server))
	}
	for _, server := range have.Backends {
		if !slices.Contains(want.Backends, server) {
			changes = append(changes, fsm.RevokeBackend(want.Node, server))
		}
	}

	for _, change := range changes {
		if err := s.host.Propose(ctx, change); err != nil {
			return Grant{}, err
		}
	}
	return s.show(want.Node)
}

// checkReplacement keeps a mistyped name from replacing a grant that Cyrus needs. Adding an unknown server is allowed,
// because a new one has no records until its agent may write.
func checkReplacement(v *fsm.View, have, want []mbox.Server) error {
	revokes := slices.ContainsFunc(have, func(server mbox.Server) bool { return !slices.Contains(want, server) })
	for _, server := range want {
		current := v.CurrentName(server)
		records, _ := v.Count(current)
		known := server == fsm.AllBackends || slices.Contains(have, server) || v.Approved(current) || records > 0
		if revokes && !known {
			return &admin.Error{Code: http.StatusNotFound,
				Message: fmt.Sprintf("nothing was changed, because %q is not a known backend", server),
				Hint:    "use the name that murderctl backend list shows, or register it with murderctl backend add"}
		}
	}
	return nil
}

// The endpoints of Routes.
var (
	Get = admin.Endpoint[admin.None, Grant]{Method: "GET", Path: "/v1/agents/backends", Access: admin.AccessRead,
		Summary: "List the backends for which an agent may write.", Query: []admin.Param{{Name: "node", Summary: "the agent"}}}
	Set = admin.Endpoint[Grant, Grant]{Method: "POST", Path: "/v1/agents/backends", Access: admin.AccessAdmin, Event: "set an agent's backends",
		Summary: "Replace the backends for which an agent may write."}
)

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		Get.HandleRequest(func(_ context.Context, r *http.Request, _ admin.None) (Grant, error) {
			return s.show(r.URL.Query().Get("node"))
		}),
		Set.Handle(s.replace),
	}
}
