// Package userstatus finds out whether one user can log in, receive mail, edit filters and change folders right now.
// It also tests a login against each authentication source, and traces messages.
//
// Every frontend reports its records of the user and what it knows about the user's backend. Each check is then tried by
// one frontend, so that thirty of them do not exhaust the user's connections at the backend.
package userstatus

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/internal/recent"
)

var (
	callStatus  = service.Method[string, admin.UserStatus]{Name: "user-status", Access: service.AnyMember}
	callReport  = service.Method[string, *report]{Name: "user-status-report", Access: service.Coordinators, NotToAgents: true}
	callProbe   = service.Method[probeRequest, probeResult]{Name: "user-status-probe", Access: service.Coordinators, NotToAgents: true}
	callTrial   = service.Method[admin.UserQuestion, admin.UserTrial]{Name: "user-test", Access: service.Coordinators, NotToAgents: true}
	callTrace   = service.Method[traceRequest, []traceReport]{Name: "trace", Access: service.Relayed, NotToAgents: true}
	callEarlier = service.Method[[]arrival, []arrival]{Name: "trace-earlier", Access: service.Relayed, NotToAgents: true}
)

const (
	askLimit   = 2 * time.Second // for a barrier, a report or a lookup
	probeLimit = 4 * time.Second
	maxFolders = 1000
	maxName    = 512
)

// Config connects the service to its process.
type Config struct {
	// Frontend returns nil unless this node is serving mail clients.
	Frontend func() *Frontend
	// Tester returns nil unless this node has authentication sources.
	Tester func() *Tester
	// Namespace is used if no frontend responds.
	Namespace mbox.Namespace
	// Lookup asks a backend for mailboxes as its administrator. LookupLeaderless does so without a majority.
	Lookup, LookupLeaderless func(context.Context, mbox.Server, []mbox.Name) ([]cyrusadmin.Presence, error)
	// DialAdmin logs in to a backend as its administrator. Only a coordinator can.
	DialAdmin func(context.Context, mbox.Server) (*cyrusadmin.Client, error)
	// Recipient is as in Frontend, but also set while the node is drained. It is nil if the node is no frontend.
	Recipient func(address string) (mbox.UserID, bool)
	// Bypassed reports whether this node's socketmap has routed mail directly to a backend.
	Bypassed func() bool
	// UnprotectedFrom returns the time from which a backend's mail with one copy may not have reached its replica.
	UnprotectedFrom func(*fsm.View, mbox.Server) time.Time
	// LastSaved returns nil if the mail is not backed up.
	LastSaved func(ctx context.Context, inbox mbox.Name) *admin.UserBackup
	// Readers returns other people's latest access to a user's mail.
	Readers func(inbox mbox.Name) []admin.SiteEvent
	// TraceDir is where Recent is saved.
	TraceDir string
}

// Service checks users. Call Register before the node starts.
type Service struct {
	// Recent is where this node's protocols record deliveries and logins.
	Recent recent.Log

	host    *service.Host
	cfg     Config
	started time.Time
	stuck   stuckUsers
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.started = h, cfg, time.Now()
	s.stuck.users = map[mbox.UserID]*stuckUser{}
	findings := func() []admin.Finding { return append(s.traceFindings(), s.stuckFindings()...) }
	h.Register(service.Service{Name: "user status", Findings: findings, Calls: []service.Call{
		callStatus.Handle(func(ctx context.Context, peer identity.Member, name string) (admin.UserStatus, error) {
			if err := checkName(name); err != nil {
				return admin.UserStatus{}, err
			}
			return s.gather(ctx, peer.Role, name, func() bool { return s.majority(ctx) })
		}),
		callReport.Handle(func(ctx context.Context, _ identity.Member, name string) (*report, error) {
			return s.report(ctx, name), nil
		}),
		callTrace.Handle(s.searchRecords),
		callEarlier.Handle(s.searchEarlier),
		callTrial.Handle(s.tryForCoordinator),
		callProbe.Handle(func(ctx context.Context, _ identity.Member, req probeRequest) (probeResult, error) {
			return s.probe(ctx, req)
		}),
	}})
}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.GetUserStatus.HandleRequest(func(ctx context.Context, r *http.Request, _ admin.None) (admin.UserStatus, error) {
			return s.Status(ctx, r.URL.Query().Get("user"))
		}),
		s.traceRoute(),
		s.locateRoute(),
	}
}

// Status checks the user with a login name or a mail address. Without a leader, a frontend reports only its own view.
func (s *Service) Status(ctx context.Context, name string) (status admin.UserStatus, err error) {
	name = strings.TrimSpace(name)
	if err := checkName(name); err != nil {
		return status, err
	}
	if !s.host.Member() {
		return status, service.ErrNotMember
	}
	if s.host.Role == identity.Coordinator {
		return s.gather(ctx, s.host.Role, name, func() bool { return s.majority(ctx) })
	}
	majority := s.majority(ctx)
	if majority {
		ctx, cancel := context.WithTimeout(ctx, 2*askLimit+probeLimit+time.Second)
		defer cancel()
		if status, err := callStatus.Leader(ctx, s.host, name); err == nil {
			return status, nil
		}
	}
	status, err = s.gather(ctx, s.host.Role, name, func() bool { return majority })
	status.Only = s.host.ID
	return status, err
}

func checkName(name string) error {
	if name == "" || len(name) > maxName || strings.ContainsFunc(name, unicode.IsControl) {
		return &admin.Error{Code: http.StatusBadRequest, Message: "a user name needs 1 to 512 bytes and no control characters",
			Hint: "give a login name or a mail address"}
	}
	return nil
}

func (s *Service) majority(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	_, err := s.host.Barrier(ctx)
	return err == nil
}

func (s *Service) gather(ctx context.Context, caller identity.Role, name string, majority func() bool) (admin.UserStatus, error) {
	status := admin.UserStatus{Node: s.host.ID, At: s.host.Now(),
		Folders: []admin.Mailbox{}, Deliveries: []admin.Delivery{}, Logins: []admin.Login{}, Frontends: []string{}}
	f := facts{status: &status}
	var barrier sync.WaitGroup
	barrier.Go(func() { f.majority = majority() })
	f.reports, status.Missing = s.reports(ctx, name)
	barrier.Wait()

	who, err := s.whoIs(name, f.reports)
	if err != nil {
		return status, err
	}
	status.User, status.Inbox, f.external, f.address = string(who.User), string(who.Inbox), who.External, who.Address
	for _, r := range f.reports {
		status.Frontends = append(status.Frontends, r.Node)
		status.Deliveries, status.Logins = append(status.Deliveries, r.Deliveries...), append(status.Logins, r.Logins...)
	}
	status.Deliveries = recent.Newest(status.Deliveries, func(d admin.Delivery) time.Time { return d.At })
	status.Logins = recent.Newest(status.Logins, func(l admin.Login) time.Time { return l.At })
	f.spelling = names.Argument(s.host.State(), s.cfg.Namespace, who.Inbox)
	f.readMap(s.host.State(), &s.cfg.Namespace, who.Inbox)
	if lock, locked := s.host.State().UserLock(status.User); locked {
		f.lock = &lock
	}
	if f.inbox == locate.Found {
		s.confirmInbox(ctx, &f)
	}

	var lookups sync.WaitGroup
	lookups.Go(func() { f.accounts = s.otherAccounts(ctx, &f) })
	if s.cfg.LastSaved != nil {
		lookups.Go(func() { status.Backup = s.cfg.LastSaved(ctx, who.Inbox) })
	}
	if s.cfg.Readers != nil {
		status.Readers = s.cfg.Readers(who.Inbox)
	}
	if seesMail(caller) {
		lookups.Go(func() { status.Script, f.scriptProblem = s.checkScript(ctx, &f) })
	} else {
		f.scriptProblem = "an agent may not read it"
		hideCorrespondents(status.Deliveries)
	}
	f.probes = s.probes(ctx, &f)
	lookups.Wait()

	f.judge()
	return status, nil
}

func hideCorrespondents(deliveries []admin.Delivery) {
	for i := range deliveries {
		d := &deliveries[i]
		d.From, d.To, d.MessageID, d.DateHash = "", "", "", 0
	}
}

// whoIs prefers a frontend's reading of a name: a coordinator need not be configured with the frontends' namespace.
func (s *Service) whoIs(name string, reports []report) (who, error) {
	w := identify(s.cfg.Namespace, nil, s.host.State(), name)
	if len(reports) > 0 {
		w = reports[0].Who
	}
	if w.Invalid != "" {
		return w, &admin.Error{Code: http.StatusBadRequest, Message: w.Invalid, Hint: "give a login name or a mail address"}
	}
	return w, nil
}

// confirmInbox asks the backend for the inbox that the map has.
func (s *Service) confirmInbox(ctx context.Context, f *facts) {
	began := time.Now()
	present, absent := s.presence(ctx, mbox.Server(f.status.Backend), mbox.Name(f.status.Inbox), f.majority)

	f.present = present
	f.slow = f.majority && time.Since(began) >= askLimit // without a majority, a coordinator may be what hangs
	if absent {
		f.inbox = locate.Missing
	}
}

// presence reports whether a backend is known to have an inbox, or to lack it. Cyrus: with autocreate, a login or a RCPT
// would create an empty one (imapd.c, autocreate_inbox; lmtpd.c, verify_user).
func (s *Service) presence(ctx context.Context, server mbox.Server, inbox mbox.Name, majority bool) (present, absent bool) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	lookup := s.cfg.Lookup
	if !majority {
		lookup = s.cfg.LookupLeaderless
	}
	found, err := lookup(ctx, server, []mbox.Name{inbox})
	if err != nil || len(found) != 1 {
		return false, false
	}
	if !majority || found[0] != cyrusadmin.Absent && found[0] != cyrusadmin.Placeholder { // without a majority the map may be stale
		return found[0] == cyrusadmin.Present, false
	}
	now := locate.In(s.host.State(), inbox) // a move may have ended meanwhile
	return false, now.Status != locate.Moving && now.Server() == server
}

// reports returns those of the frontends that are serving, sorted by node, and why other frontends gave none.
func (s *Service) reports(ctx context.Context, name string) (reports []report, missing map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	missing = make(map[string]string)
	for _, r := range callReport.AskAll(ctx, s.host, name) {
		if r.Out != nil && r.Err == nil {
			r.Out.Node = r.Node.ID
			reports = append(reports, *r.Out)
		} else if r.Node.Role == fsm.RoleFrontend {
			missing[r.Node.ID] = cmp.Or(r.Err, errNotServing).Error()
		}
	}
	return reports, missing
}

var errNotServing = errors.New("it is starting, stopping or drained")

// probes has each check tried by one frontend.
func (s *Service) probes(ctx context.Context, f *facts) map[string]probeResult {
	var mu sync.Mutex
	var all sync.WaitGroup
	results := make(map[string]probeResult)
	for _, check := range []string{admin.CheckLogin, admin.CheckMail, admin.CheckFilters} {
		id := f.prober(check)
		if id == "" {
			continue
		}
		req := probeRequest{Check: check, User: mbox.UserID(f.status.User), Address: f.address, Fresh: f.majority}
		if f.inbox == locate.Found {
			req.Backend, req.Unconfirmed = mbox.Server(f.status.Backend), !f.present
		} else if check == admin.CheckFilters || check == admin.CheckMail && f.inbox != locate.NotFound {
			continue
		}
		all.Go(func() {
			result := s.probeAt(ctx, id, req)
			mu.Lock()
			defer mu.Unlock()
			results[check] = result
		})
	}
	all.Wait()
	return results
}

func (s *Service) probeAt(ctx context.Context, id string, req probeRequest) probeResult {
	ctx, cancel := context.WithTimeout(ctx, probeLimit+time.Second)
	defer cancel()

	result, err := callProbe.Call(ctx, s.host, s.host.Node(id), req)
	if err != nil {
		return probeResult{Untested: id + " did not run the test: " + err.Error()}
	}
	return result
}

// prober returns a frontend that serves a check, if possible one that knows of no problem with the backend.
func (f *facts) prober(check string) (node string) {
	for _, r := range slices.Backward(f.reports) {
		if problem, serves := r.Problems[check]; serves && (node == "" || problem == "") {
			node = r.Node
		}
	}
	return node
}

// readMap notes what the map has of a user.
func (f *facts) readMap(v *fsm.View, ns *mbox.Namespace, inbox mbox.Name) {
	found := locate.In(v, inbox)
	f.inbox, f.status.Backend = found.Status, string(found.Server())
	f.unconfirmed = locate.Unconfirmed(v, inbox)
	f.ownerInDoubt = locate.OwnerInDoubt(v, inbox) && !found.Entry.Missing
	if f.inbox == locate.NotFound {
		f.removal = findRemoval(v, *ns, inbox)
	}
	if m, open := v.MoveOf(inbox); open {
		f.move = &m
	}
	add := func(e mbox.Entry) bool {
		if ns.IsMail(e.Name) { // the user sees no #sieve or #calendars
			if f.status.Count++; f.status.Count <= maxFolders {
				f.status.Folders = append(f.status.Folders, admin.MailboxOf(e))
			}
		}
		if f.conflict == "" && v.InConflict(e.Name) {
			f.conflict = e.Name
		}
		if f.missing == "" && e.Missing {
			f.missing = e.Name
		}
		return true
	}
	if e, ok := v.Get(inbox); ok {
		add(e)
	}
	mbox.Walk{Prefix: inbox + ".", Depth: -1}.Over(v, add)
}
