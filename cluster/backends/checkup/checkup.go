// Package checkup runs the tests of package backendcheck on the nodes that have the credentials for them: on request for
// murderctl backend check, and in the background for murderctl doctor.
package checkup

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/backends/health"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

var (
	callCheck     = service.Method[CheckRequest, CheckReport]{Name: "backend-check", Access: service.AnyMember}
	callInventory = service.Method[CheckRequest, inventory]{Name: "backend-check-inventory", Access: service.Coordinators}
	callTest      = service.Method[testRequest, testReply]{Name: "backend-check-test", Access: service.Coordinators, NotToAgents: true}
)

const (
	atOnce      = 8               // backends
	testTimeout = 4 * time.Minute // for about 20 logins, each of which can be slow
	leaderWait  = 2 * time.Second
)

// Frontend is what a node that serves clients tests with.
type Frontend struct {
	Backends  *backend.Set
	Namespace mbox.Namespace
	Own       func(netip.AddrPort) bool // see backend.Config
	Services  []backend.Service         // that it serves, IMAP first
	Admins    []string                  // see backendcheck.Target.Privileges
	Watch     bool                      // also repeat the tests of backends that work
}

// Config connects the service to its process. The functions may be called at any time after Register.
type Config struct {
	Backends *backends.Registry
	Frontend func() *Frontend // nil unless the node is serving clients
	Logins   func() []Login   // at this node's MUPDATE server
	// Replication tests the replication from or to a backend.
	Replication func(context.Context, mbox.Server) []backendcheck.Result
}

// Service is one node's part. Call Register before the node starts.
type Service struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin

	mu       sync.Mutex
	watched  map[mbox.Server]watched
	kept     map[mbox.Server]*kept
	tests    health.Probe[mbox.Server, *Frontend, schedule]
	optional health.Probe[mbox.Server, *Frontend, struct{}]
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin = h, cfg, cfg.Backends.Admin(backends.ReachReturned)
	s.watched, s.kept = make(map[mbox.Server]watched), make(map[mbox.Server]*kept)
	s.registerProbes()
	h.Register(service.Service{Name: "checkup", Findings: s.findings, Describe: s.describeLogins, Calls: []service.Call{
		callCheck.Handle(func(ctx context.Context, _ identity.Member, req CheckRequest) (CheckReport, error) {
			return s.coordinate(ctx, req)
		}),
		callInventory.Handle(func(_ context.Context, _ identity.Member, req CheckRequest) (inventory, error) {
			s.forget(mbox.Server(req.Server))
			f := s.cfg.Frontend()
			return inventory{Names: s.names(), Frontend: f != nil && len(f.Services) > 0, Logins: s.cfg.Logins()}, nil
		}),
		callTest.Handle(s.test),
		callAgain.Handle(s.again),
	}})
}

// names returns every unfenced backend that this node knows of.
func (s *Service) names() []mbox.Server {
	return slices.DeleteFunc(append(s.cfg.Backends.Names(backends.InUse), s.admin.Named()...), s.host.State().Fenced)
}

// CheckRequest selects the backends to test.
type CheckRequest struct {
	Server string `json:"server,omitempty"` // "" for all
}

// CheckReport has the results for each backend.
type CheckReport struct {
	Backends []CheckedBackend  `json:"backends"`
	Only     string            `json:"only,omitempty"`    // the node that ran the tests alone, because it reaches no leader
	Missing  map[string]string `json:"missing,omitempty"` // nodes that ran no tests, and why
}

// CheckedBackend has the results of all nodes for one backend. Equal results are merged.
type CheckedBackend struct {
	Server     string                  `json:"server"`
	Problems   int                     `json:"problems"`
	Privileges backendcheck.Privileges `json:"privileges,omitempty"` // of the frontends' identity
	Results    []backendcheck.Result   `json:"results"`
}

func (b *CheckedBackend) add(node string, results ...backendcheck.Result) {
	for _, r := range results {
		i := slices.IndexFunc(b.Results, func(other backendcheck.Result) bool {
			return other.Check == r.Check && other.Status == r.Status && other.Detail == r.Detail
		})
		if i < 0 {
			i, b.Results = len(b.Results), append(b.Results, r)
			if r.Status == backendcheck.Problem {
				b.Problems++
			}
		}
		if node != "" && !slices.Contains(b.Results[i].Nodes, node) {
			b.Results[i].Nodes = append(b.Results[i].Nodes, node)
		}
	}
}

// addReplica adds the problems and notices of the backend's replica.
func (b *CheckedBackend) addReplica(replica CheckedBackend) {
	if replica.Problems == 0 {
		b.add("", backendcheck.Result{Check: "replica", Status: backendcheck.OK, Detail: replica.Server + " passes the tests of logins and options"})
	}
	for _, r := range replica.Results {
		if r.Check == "mupdate-login" && r.Status == backendcheck.Skipped { // a replica may not log in until it has users
			r.Status, r.Detail = backendcheck.Notice, "its mupdate_password is untested: run "+
				admin.CyrusCommand("ctl_mboxlist", "-m -w")+" there, and repeat this check"
		}
		if r.Status != backendcheck.Problem && r.Status != backendcheck.Notice {
			continue
		}
		r.Check, r.Detail, r.Fixes = "replica-"+r.Check, replica.Server+": "+r.Detail, slices.Clone(r.Fixes)
		for i, fix := range r.Fixes {
			if fix.File != backendcheck.MurderdTOML {
				r.Fixes[i].Note = strings.TrimSuffix("for "+replica.Server+", not "+b.Server+"; "+fix.Note, "; ")
			}
		}
		b.add("", r)
	}
}

// Check is the endpoint of Routes.
var Check = admin.Endpoint[CheckRequest, CheckReport]{Method: "POST", Path: "/v1/backend-checks", ReadOnly: true, Access: admin.AccessAdmin, Timeout: time.Hour,
	Summary: "Test one backend, or all, from every frontend, and return the lines to change for each problem."}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{Check.Handle(func(ctx context.Context, req CheckRequest) (CheckReport, error) {
		report, err := s.check(ctx, req)
		if err == nil && req.Server != "" && len(report.Backends) == 0 {
			err = s.notChecked(req.Server)
		}
		return report, err
	})}
}

func (s *Service) notChecked(server string) error {
	if s.host.State().Fenced(mbox.Server(server)) {
		return &admin.Error{Code: http.StatusNotFound, Message: server + " is fenced after a failover, so frontends cannot test it",
			Hint: "see docs/runbooks/failover.md#when-the-server-is-back"}
	}
	return &admin.Error{Code: http.StatusNotFound, Message: "no backend " + server, Hint: "murderctl backend list"}
}

// check hands the request to the leader unless this is a coordinator, because only those may call other nodes. If that
// fails, a frontend tests what it can alone.
func (s *Service) check(ctx context.Context, req CheckRequest) (report CheckReport, err error) {
	if !s.host.Member() {
		return report, service.ErrNotMember
	}
	if s.host.Role == identity.Coordinator {
		return s.coordinate(ctx, req)
	}
	if s.host.Role == identity.Agent {
		return s.checkForAgent(ctx, req)
	}
	if report, err := s.checkAtLeader(ctx, req); err == nil {
		return report, nil
	}
	report, err = s.coordinate(ctx, req)
	report.Only = s.host.ID
	return report, err
}

func (s *Service) checkAtLeader(ctx context.Context, req CheckRequest) (report CheckReport, err error) {
	wait, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	leader, err := s.host.LeaderLink(wait)
	if err != nil {
		return report, err
	}

	return callCheck.OnLink(ctx, leader, req)
}

// checkForAgent retries across an election, because an agent has no logins to test anything with.
func (s *Service) checkForAgent(ctx context.Context, req CheckRequest) (report CheckReport, err error) {
	for attempt := range 4 {
		select {
		case <-ctx.Done():
			return report, ctx.Err()
		case <-time.After(time.Duration(attempt) * time.Second):
		}

		report, err = s.checkAtLeader(ctx, req)
		if err == nil {
			return report, nil
		}
	}
	return report, &admin.Error{Code: http.StatusServiceUnavailable, Message: "the leader has not run the tests for this agent: " + err.Error(),
		Hint: "run murderctl backend check on a coordinator or frontend"}
}

// inventory is what a node knows before the tests.
type inventory struct {
	Names    []mbox.Server `json:"names"`
	Frontend bool          `json:"frontend"`
	Logins   []Login       `json:"logins"`
}

func (s *Service) coordinate(ctx context.Context, req CheckRequest) (CheckReport, error) {
	report := CheckReport{Backends: []CheckedBackend{}, Missing: make(map[string]string)}
	var names []mbox.Server
	var frontends []string
	var logins []Login
	for _, r := range callInventory.AskAll(ctx, s.host, req) {
		node, inv := r.Node, r.Out
		if node.Role == fsm.RoleAgent { // it must not choose where frontends log in
			inv = inventory{Logins: inv.Logins}
		}
		if r.Err != nil {
			report.Missing[node.ID] = r.Err.Error()
		} else if inv.Frontend {
			frontends = append(frontends, node.ID)
		}
		names = append(names, inv.Names...)
		logins = append(logins, locateLogins(ctx, s.host.Network, node, inv.Logins)...)
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name mbox.Server) bool { return req.Server != "" && string(name) != req.Server })
	report.Backends = append(report.Backends, make([]CheckedBackend, len(names))...)
	if pair := s.host.State().Pair(mbox.Server(req.Server)); pair.State == fsm.PairActive && len(names) == 1 {
		// In a check of all backends, the replica has its own entry.
		checked := make(chan CheckedBackend)
		go func() { checked <- s.checkOne(ctx, pair.Partner, true, frontends, logins) }()
		report.Backends[0] = s.checkOne(ctx, names[0], false, frontends, logins)
		report.Backends[0].addReplica(<-checked)
		return report, ctx.Err()
	}
	inParallel(len(names), func(i int) { report.Backends[i] = s.checkOne(ctx, names[i], false, frontends, logins) })
	return report, ctx.Err()
}

func inParallel(n int, run func(i int)) {
	var wg sync.WaitGroup
	turns := make(chan struct{}, atOnce)
	for i := range n {
		turns <- struct{}{}
		wg.Go(func() {
			run(i)
			<-turns
		})
	}
	wg.Wait()
}

// testRequest asks a frontend to test one backend.
type testRequest struct {
	Server mbox.Server `json:"server"`
	Admin  string      `json:"admin,omitempty"` // move.authname, if the backend has confirmed it
	Moves  bool        `json:"moves,omitempty"` // also test allowusermoves and idled
	Basic  bool        `json:"basic,omitempty"` // test neither those nor the privileges
}

type testReply struct {
	Results    []backendcheck.Result   `json:"results"`
	Moves      []backendcheck.Result   `json:"moves,omitempty"`
	Privileges backendcheck.Privileges `json:"privileges,omitempty"`
	Address    netip.Addr              `json:"address,omitzero"`
	Down       bool                    `json:"down,omitempty"`
	SpoolReply string                  `json:"spool_reply,omitempty"` // the latest storage error
	SpoolFault string                  `json:"spool_fault,omitempty"` // the frontend's verdict
}

// checkOne tests a backend as the coordinators' administrator, and from every frontend. A basic check leaves out
// replication, and the tests that can create a mailbox.
func (s *Service) checkOne(ctx context.Context, server mbox.Server, basic bool, frontends []string, logins []Login) CheckedBackend {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	asAdmin, spool, confirmed := s.testAsAdmin(ctx, server, basic)
	replies, errs := make([]testReply, len(frontends)), make([]error, len(frontends))
	inParallel(len(frontends), func(i int) {
		req := testRequest{Server: server, Admin: confirmed, Moves: confirmed == "" && i == 0, Basic: basic}
		replies[i], errs[i] = callTest.Call(ctx, s.host, s.host.Node(frontends[i]), req)
	})

	b := CheckedBackend{Server: string(server)}
	if len(frontends) == 0 {
		b.add("", backendcheck.Result{Check: "frontends", Status: backendcheck.Problem, Detail: "no frontend is serving, so their logins were not tested"})
	}
	var addresses []netip.Addr
	var moves []backendcheck.Result
	down := len(frontends) > 0
	for i, reply := range replies {
		if errs[i] != nil {
			b.add(frontends[i], backendcheck.Result{Check: "frontends", Status: backendcheck.Problem, Detail: "the tests did not finish: " + errs[i].Error()})
		}
		b.add(frontends[i], reply.Results...)
		b.add(frontends[i], reply.Moves...)
		addresses, moves, down = append(addresses, reply.Address), append(moves, reply.Moves...), down && reply.Down
		if reply.Privileges != "" && (b.Privileges == "" || b.Privileges == backendcheck.ProxyOnly || reply.Privileges == backendcheck.Admin) {
			b.Privileges = reply.Privileges
		}
	}
	if !down { // otherwise the coordinator has only found the same
		b.add(s.host.ID, asAdmin...)
		b.add(s.host.ID, s.spoolResults(server, spool, replies)...)
		b.add(s.host.ID, s.testCertificate(ctx, server)...)
	}
	if !down && !basic {
		b.add(s.host.ID, s.cfg.Replication(ctx, server)...)
		s.keep(server, slices.Concat(asAdmin, moves))
	}
	b.add("", judgeLogins(server, addresses, logins))
	return b
}

// testAsAdmin runs the tests that need move.authname. confirmed is that name if the backend accepts it as an administrator.
func (s *Service) testAsAdmin(ctx context.Context, server mbox.Server, basic bool) (results []backendcheck.Result, spool spoolCheck, confirmed string) {
	untested := func(err error) []backendcheck.Result {
		return []backendcheck.Result{{Check: "admin-login", Status: backendcheck.Skipped, Detail: err.Error()}}
	}
	if s.admin.Authname() == "" {
		return untested(cyrusadmin.ErrNoIdentity), spool, ""
	}
	target, err := s.adminTarget(server)
	if err != nil {
		return untested(err), spool, ""
	}
	login := target.AdminLogin(ctx)
	if login.Status != backendcheck.OK {
		return []backendcheck.Result{login}, spool, ""
	}
	results = []backendcheck.Result{login}
	spool = s.checkSpool(ctx, server)
	// Without its spool, the backend would create the test mailboxes below the mount point.
	if !basic && !spool.Failing() {
		results = append(results, target.Moves(ctx), target.Push(ctx))
	}
	return results, spool, s.admin.Authname()
}

func (s *Service) adminTarget(server mbox.Server) (backendcheck.Target, error) {
	settings, err := s.admin.Settings(server)
	return backendcheck.Target{Server: server, Settings: settings, Namespace: s.admin.Namespace(), Coordinator: true,
		Mailboxes: func(yield func(mbox.Entry) bool) { s.host.State().AscendAt(string(server), yield) }}, err
}

// test runs a frontend's tests of one backend.
func (s *Service) test(ctx context.Context, _ identity.Member, req testRequest) (testReply, error) {
	f := s.cfg.Frontend()
	if f == nil {
		return testReply{}, &admin.Error{Message: "the node has stopped serving"}
	}
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	target, report := s.run(ctx, f, req.Server, occasion{asked: true})
	reply := testReply{Results: report.Results, Address: report.Address, Down: report.Down,
		SpoolReply: f.Backends.SpoolErrors(req.Server).Reply, SpoolFault: s.cfg.Backends.Health.SpoolFault(req.Server)}
	if !report.Down {
		reply.Results = append(reply.Results, s.testCertificate(ctx, req.Server)...)
	}
	if r, recent := autocreateCrash(f, req.Server); recent { // it may have been corrected; otherwise the next such login records it again
		r.Status, r.Detail = backendcheck.Notice, "since the last check, "+r.Detail
		reply.Results = append(reply.Results, r)
		f.Backends.ForgetAutocreateCrash(req.Server)
	}
	if req.Basic || !slices.ContainsFunc(report.Results, func(r backendcheck.Result) bool { return r.Check == "proxy-login" && r.Status == backendcheck.OK }) {
		return reply, nil
	}
	// A login as a user could autocreate a second inbox, or hide a lost one (Cyrus: imapd.c, autocreate_inbox).
	admins := slices.DeleteFunc(slices.Clone(f.Admins), func(name string) bool {
		inbox, isUser := s.host.State().Get(f.Namespace.Inbox(mbox.UserID(name)))
		return isUser && (inbox.State != mbox.Active || inbox.Missing || inbox.Location.Server() != req.Server)
	})
	if req.Admin != "" && !slices.Contains(admins, req.Admin) {
		admins = append(admins, req.Admin)
	}
	var privileges backendcheck.Result
	reply.Privileges, privileges = target.Privileges(ctx, admins)
	reply.Results = append(reply.Results, privileges)
	if req.Moves {
		reply.Moves = []backendcheck.Result{target.Moves(ctx), target.Push(ctx)}
	}
	return reply, nil
}

// testCertificate also updates the registry's list, from which doctor reports the result.
func (s *Service) testCertificate(ctx context.Context, server mbox.Server) []backendcheck.Result {
	s.cfg.Backends.Health.InspectCertificates(ctx, server)
	return backendcheck.Certificate(server, s.cfg.Backends.Health.Certificates()[server])
}
