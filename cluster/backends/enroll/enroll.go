// Package enroll is the cluster's side of murderctl backend join. A host that presents a backend token can read what the site
// expects of it, compare its mailboxes with the map, and register. Only registering uses up the token and returns passwords.
// No node's certificate can take the token's place.
package enroll

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/members/jointoken"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusconf"
	"murder/internal/listen"
	"murder/internal/mbox"
)

var (
	callPreview  = service.Method[request, Site]{Name: "backend-join-preview", Access: service.TokenHolders}
	callCompare  = service.Method[request, Comparison]{Name: "backend-join-compare", Access: service.TokenHolders}
	callRegister = service.Method[request, Secrets]{Name: "backend-join-register", Access: service.TokenHolders}
	callRedeem   = service.Method[request, Secrets]{Name: "backend-join-redeem", Access: service.Coordinators}
	callSite     = service.Method[mbox.Server, Site]{Name: "backend-join-site", Access: service.AnyMember}
)

const minPassword = 26 // characters of rand.Text: every node can read the verifier

// Config connects the service to its process. Its functions follow reloads.
type Config struct {
	Backends *backends.Registry
	Pairs    Pairs
	// Logins returns the accounts of the frontends and of the administrator at a backend. If a password cannot be
	// read, it still returns the names.
	Logins func(mbox.Server) (proxy, admin cyrusconf.Login, err error)
	// Agent returns the keys that agents must share with this coordinator.
	Agent func() map[string]string
	// Replication returns the port of a server's sync_server, and replication.timeout.
	Replication func(mbox.Server) (port int, timeout time.Duration)
	// SMTPHost returns the MTA that a server's agent reports, or "".
	SMTPHost func(context.Context, *service.Host, mbox.Server) string
}

// Pairs makes a joining server a replica.
type Pairs interface {
	CheckReplica(v *fsm.View, backend, replica mbox.Server) error
	SetReplica(ctx context.Context, backend, replica mbox.Server) error
	Rejoining(v *fsm.View, server mbox.Server) bool
}

// Service is one node's part.
type Service struct {
	host   *service.Host
	cfg    Config
	tokens *jointoken.Issuer
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.tokens = h, cfg, jointoken.NewIssuer(h)
	h.Register(service.Service{Name: "enroll", Calls: []service.Call{
		withToken(s, callPreview, s.preview),
		withToken(s, callCompare, func(_ context.Context, g Grant, req request) (Comparison, error) {
			return compare(h.State(), g.Server, req.Mailboxes), nil
		}),
		withToken(s, callRegister, func(ctx context.Context, _ Grant, req request) (Secrets, error) {
			return callRedeem.Leader(ctx, h, req)
		}),
		withToken(s, callRedeem, s.redeem),
		callSite.Handle(s.siteOfMember),
	}})
}

// Grant is what a backend token is for.
type Grant struct {
	Server  mbox.Server `json:"server"`
	Primary mbox.Server `json:"replica_of,omitempty"`
	Host    string      `json:"host,omitempty"`
	Zone    string      `json:"zone,omitempty"`
	// Partner is the other server of its pair. It becomes Primary if it is in service when the token is created.
	Partner mbox.Server `json:"partner,omitempty"`
}

func (g Grant) change() admin.BackendChange {
	change := admin.BackendChange{Server: string(g.Server)}
	if g.Host != "" {
		change.Host = &g.Host
	}
	if g.Zone != "" {
		change.Zone = &g.Zone
	}
	return change
}

// TokenRequest asks for a backend token.
type TokenRequest struct {
	Grant
	Lifetime time.Duration `json:"lifetime,omitempty"` // nanoseconds; default one hour
}

// Registration is what a host contributes.
type Registration struct {
	Password    string `json:"password"`              // for MUPDATE
	Certificate []byte `json:"certificate,omitempty"` // in DER
	NewAgent    bool   `json:"new_agent"`             // its agent is not a member yet
}

// Secrets is what it gets for its token.
type Secrets struct {
	Proxy      cyrusconf.Login `json:"proxy"`
	Admin      cyrusconf.Login `json:"admin"`
	AgentToken string          `json:"agent_token,omitempty"`
}

type request struct {
	Proof        jointoken.Proof `json:"proof"`
	Mailboxes    []mbox.Name     `json:"mailboxes,omitempty"`
	Registration Registration    `json:"registration,omitzero"`
}

// The endpoints of Routes.
var (
	CreateToken = admin.Endpoint[TokenRequest, admin.TokenAnswer]{Method: "POST", Path: "/v1/backends/token", Access: admin.AccessAdmin, Event: "given a backend token",
		Summary: "Create the token for `murderctl backend join` on one server. On a coordinator."}
	GetSite = admin.Endpoint[admin.None, Site]{Method: "GET", Path: "/v1/backends/setup", Access: admin.AccessAdmin,
		Summary: "Describe the Cyrus configuration that the site expects of a registered server, without passwords.",
		Query:   []admin.Param{{Name: "server", Summary: "its servername"}}}
)

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		CreateToken.Handle(s.createToken),
		GetSite.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (site Site, err error) {
			if !s.host.Member() {
				return site, service.ErrNotMember
			}
			return callSite.Leader(ctx, s.host, mbox.Server(r.URL.Query().Get("server")))
		}),
	}
}

// withToken runs the handler of a call only for a valid backend token.
func withToken[Out any](s *Service, m service.Method[request, Out], handle func(context.Context, Grant, request) (Out, error)) service.Call {
	return m.Handle(func(ctx context.Context, _ identity.Member, req request) (out Out, err error) {
		if _, err := s.host.Barrier(ctx); err != nil {
			return out, outcome.NotProposed("coordinator %s reaches no leader: %v", s.host.ID, err)
		}
		text, err := s.tokens.Verify(ctx, req.Proof)
		if err == nil {
			err = listen.Protect(ctx)
		}
		if err != nil {
			return out, err
		}

		var g Grant
		if err := json.Unmarshal([]byte(text), &g); err != nil {
			return out, err
		}
		return handle(ctx, g, req)
	})
}

// createToken refuses now what would fail on the host later.
func (s *Service) createToken(ctx context.Context, req TokenRequest) (token admin.TokenAnswer, err error) {
	if req.Partner != "" {
		v, err := s.cfg.Backends.Admin(backends.ReachInService).Begin(ctx, joining)
		if err != nil {
			return token, err
		}
		req.Primary = cmp.Or(req.Primary, primaryFor(v, req.Server, req.Partner))
	}

	site, err := s.site(ctx, req.Grant)
	if err != nil {
		return token, err
	}
	if _, err := s.secrets(site); err != nil {
		return token, err
	}

	req.Server = mbox.Server(site.Cyrus.Name)
	grant, err := json.Marshal(req.Grant)
	if err != nil {
		return token, err
	}
	token, err = s.tokens.CreateBackendToken(ctx, string(grant), req.Lifetime)
	if site.Fenced {
		token.Warning = fmt.Sprintf("%s has failed over, and a new machine gives up any mail that only its disks have: see murderctl status. "+
			"If they can be mounted, start the old server instead (docs/runbooks/failover.md#when-the-server-is-back)", req.Server)
	}
	return token, err
}

// secrets takes the accounts from this coordinator's files.
func (s *Service) secrets(site Site) (Secrets, error) {
	want := site.Cyrus
	var err error
	want.Proxy, want.Admin, err = s.cfg.Logins(mbox.Server(want.Name))
	switch {
	case err != nil:
		return Secrets{}, outcome.Refuse("coordinator %s: %v", s.host.ID, err)
	case want.Proxy.Name != site.Cyrus.Proxy.Name || want.Proxy.Password == "":
		return Secrets{}, outcome.Refuse("coordinator %s lacks the frontends' login %.40q, which a new backend needs: on every coordinator, "+
			"set authname and password_file in [backends.default] as on the frontends, and reload murderd. "+
			"That login opens all mail, so check the frontends first if you do not know it", s.host.ID, site.Cyrus.Proxy.Name)
	}
	return Secrets{Proxy: want.Proxy, Admin: want.Admin}, want.Validate()
}

func (r Registration) check() error {
	if len(r.Password) < minPassword {
		return outcome.Refuse("the MUPDATE password has fewer than %d characters", minPassword)
	}
	if r.Certificate == nil {
		return nil
	}
	_, err := backends.DescribeCertificate(r.Certificate)
	return err
}

// redeem runs on the leader, and is safe to repeat.
func (s *Service) redeem(ctx context.Context, g Grant, req request) (Secrets, error) {
	if _, err := s.host.Leading(); err != nil {
		return Secrets{}, err
	}
	if err := req.Registration.check(); err != nil {
		return Secrets{}, err
	}
	site, err := s.site(ctx, g)
	if err != nil {
		return Secrets{}, err
	}
	secrets, err := s.secrets(site)
	if err != nil {
		return Secrets{}, err
	}

	if err := s.tokens.Redeem(ctx, req.Proof); err != nil {
		return Secrets{}, err
	}
	if err := s.cfg.Backends.Enroll(ctx, g.change(), req.Registration.Password, req.Registration.Certificate); err != nil {
		return Secrets{}, err
	}
	if g.Primary != "" && s.host.State().Pair(g.Server).State != fsm.PairReplica {
		if err := s.cfg.Pairs.SetReplica(ctx, g.Primary, g.Server); err != nil {
			return Secrets{}, err
		}
	}
	if req.Registration.NewAgent {
		token, err := s.tokens.CreateAgentToken(ctx, req.Proof)
		if err != nil {
			return Secrets{}, err
		}
		secrets.AgentToken = token.Token
	}

	s.host.Audit(admin.SiteEvent{Subject: string(g.Server), Text: "was registered and given the backends' passwords (join token " + req.Proof.ID + ")"})
	return secrets, nil
}
