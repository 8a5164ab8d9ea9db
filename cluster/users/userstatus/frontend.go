package userstatus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/internal/recent"
)

// Frontend is what the checks need of a node that serves mail clients.
type Frontend struct {
	Namespace mbox.Namespace
	Backends  *backend.Set
	Login     *auth.Mechanisms
	// Protocol is that of the login check: imap, or else pop3. It is "" if neither is served.
	Protocol   string
	Autocreate bool
	Sieve      bool
	// Recipient returns the user whom an address names.
	Recipient func(address string) (mbox.UserID, bool)
	// ProbeRecipient returns the LMTP reply for a user. It is nil if LMTP is not served.
	ProbeRecipient func(context.Context, mbox.UserID) (code int, text string, err error)
	// ProbeLMTP tests a backend without a recipient. It is set with ProbeRecipient.
	ProbeLMTP func(context.Context, mbox.Server) error
}

// who is the user that a name means.
type who struct {
	User     mbox.UserID `json:"user"`
	Inbox    mbox.Name   `json:"inbox"`
	External string      `json:"external"`          // the inbox as an administrator writes it
	Address  string      `json:"address,omitempty"` // the name that was given, if it led to the user only as a mail address
	Invalid  string      `json:"invalid,omitempty"` // why the name means nobody
}

// identify reads a name as a login name, unless only the address of that name has an inbox, or had one.
func identify(ns mbox.Namespace, recipient func(string) (mbox.UserID, bool), v *fsm.View, name string) who {
	exists := func(user mbox.UserID) bool { return locate.In(v, ns.Inbox(user)).Status != locate.NotFound }
	known := func(user mbox.UserID) bool { return exists(user) || findRemoval(v, ns, ns.Inbox(user)) != nil }
	user, err := ns.Canonical(name)
	address := ""
	if recipient != nil && (err != nil || !exists(user)) {
		onlyAddress := strings.Contains(name, "@") && (err != nil || !ns.Virtual && !known(user))
		if addressed, ok := recipient(name); ok && addressed != user && (known(addressed) || onlyAddress) {
			address, user, err = cmp.Or(string(user), name), addressed, nil
		}
	}
	if err != nil {
		return who{Invalid: fmt.Sprintf("%q is not a user name: %v", name, err)}
	}
	admins := ns.View("", true, false)
	external, _ := admins.External(ns.Inbox(user))
	return who{User: user, Inbox: ns.Inbox(user), External: string(external), Address: address}
}

// report is what one frontend knows without connecting to anything.
type report struct {
	Node       string           `json:"node"`
	Who        who              `json:"who"`
	Deliveries []admin.Delivery `json:"deliveries"`
	Logins     []admin.Login    `json:"logins"`
	// Problems has the checks that the frontend serves, each with its last problem at the user's backend, or "".
	Problems map[string]string `json:"problems"`
}

func (s *Service) report(ctx context.Context, name string) *report {
	f := s.cfg.Frontend()
	if f == nil {
		return nil
	}
	v := s.host.State()
	r := &report{Node: s.host.ID, Who: identify(f.Namespace, f.Recipient, v, name), Problems: make(map[string]string)}
	server := locate.In(v, r.Who.Inbox).Server()
	if f.Protocol != "" {
		r.Problems[admin.CheckLogin] = f.problem(server, backend.IMAP)
	}
	if f.ProbeRecipient != nil {
		r.Problems[admin.CheckMail] = f.problem(server, backend.LMTP)
	}
	if f.Sieve {
		r.Problems[admin.CheckFilters] = f.problem(server, backend.Sieve)
	}

	recipient := r.Who.User
	if addressed, ok := f.Recipient(name); ok && locate.In(v, r.Who.Inbox).Status == locate.NotFound {
		recipient = addressed // refusals are recorded under this name
	}
	r.Deliveries = s.describe(s.Recent.Deliveries(ctx, string(recipient), briefScan))
	for _, l := range loginsOf(&s.Recent, r.Who) {
		r.Logins = append(r.Logins, admin.Login{At: l.At, Node: r.Node, Protocol: l.Protocol, Mechanism: l.Mechanism,
			Peer: peerText(l.Peer), OK: l.Failure == "", Reason: l.Failure, Name: l.Name})
	}
	return r
}

// loginsOf returns a user's logins, and the failures under the address that was given.
func loginsOf(log *recent.Log, w who) []recent.Login {
	logins := log.Logins(string(w.User))
	if w.Address == "" {
		return logins
	}
	for _, l := range log.Logins(w.Address) {
		if l.Name = w.Address; l.Failure != "" && !slices.Contains(logins, l) {
			logins = append(logins, l)
		}
	}
	return logins
}

const (
	delivered = "delivered"
	deferred  = "deferred"
	refused   = "refused"
)

func resultOf(code int) string {
	switch code / 100 {
	case 2:
		return delivered
	case 5:
		return refused
	}
	return deferred
}

// replyText drops the ID that Cyrus appends to its replies (lmtpengine.c, send_lmtp_error).
func replyText(code int, text string) string {
	text, _, _ = strings.Cut(text, " SESSIONID=")
	return fmt.Sprintf("%d %.200s", code, text)
}

func peerText(addr netip.Addr) string {
	if !addr.IsValid() {
		return ""
	}
	return addr.Unmap().String()
}

// problem returns what is known against a service of a backend.
func (f *Frontend) problem(server mbox.Server, svc backend.Service) string {
	if server == "" {
		return ""
	}
	for _, state := range f.Backends.State(server) {
		if state.Service == svc && state.Down() {
			return state.LastError
		}
		if state.Service == svc && !state.Usable() {
			return cmp.Or(state.Problem.Reason, state.Fault.Reason, state.Refused, state.LastError, "it is unusable")
		}
	}
	return ""
}

type probeRequest struct {
	Check   string      `json:"check"`
	User    mbox.UserID `json:"user"`
	Address string      `json:"address,omitempty"` // see who
	Backend mbox.Server `json:"backend,omitempty"` // set if the inbox is active
	Fresh   bool        `json:"fresh,omitempty"`   // a barrier is possible
	// Unconfirmed means that the backend may lack the inbox, so it must not be sent the user's name.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// probeResult is what one frontend found when it tried a check.
type probeResult struct {
	Untested string `json:"untested,omitempty"` // why there is no result
	Down     string `json:"down,omitempty"`     // why the backend could not be used
	// Unconfirmed means that the request's field of that name is why there is no result. Slow means that Down is a timeout.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	Slow        bool `json:"slow,omitempty"`

	// Of the login check:
	Account    account           `json:"account,omitempty"`
	Detail     string            `json:"detail,omitempty"`   // about Account
	NoLogin    bool              `json:"no_login,omitempty"` // the address is not a login name of the user
	Denied     bool              `json:"denied,omitempty"`   // by the backend
	Busy       bool              `json:"busy,omitempty"`     // the backend's connection limit is reached
	Autocreate bool              `json:"autocreate,omitempty"`
	Quota      []admin.UserQuota `json:"quota,omitempty"`

	// Of the mail check:
	Code  int    `json:"code,omitempty"`
	Reply string `json:"reply,omitempty"`

	// Of the filters check:
	Absent bool `json:"absent,omitempty"` // see backend.State
}

// account is what the authentication sources say without a password.
type account string

const (
	accountActive        account = ""
	accountUnknown       account = "unknown"
	accountLocked        account = "locked"
	accountUnavailable   account = "unavailable"
	accountNeedsPassword account = "needs-password"
	accountAlias         account = "alias" // Detail is the account's own name
)

func (s *Service) probe(ctx context.Context, req probeRequest) (r probeResult, err error) {
	f := s.cfg.Frontend()
	if f == nil {
		return r, outcome.Refuse("%v", errNotServing)
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	if req.Unconfirmed && req.Check != admin.CheckFilters {
		req.Unconfirmed = !f.seesInbox(ctx, req.Backend, req.User)
	}
	switch {
	case req.Check == admin.CheckLogin:
		looked := make(chan probeResult, 1)
		go func() {
			r := f.lookUp(ctx, req.User)
			if req.Address != "" {
				other := f.lookUp(ctx, mbox.UserID(req.Address))
				// An account of its own has an inbox of its own.
				r.NoLogin = other.Account == accountUnknown || other.Account == accountActive
			}
			looked <- r
		}()
		var quota []admin.UserQuota
		if req.Unconfirmed {
			err = f.connect(ctx, req.Backend)
		} else if req.Backend != "" {
			quota, err = f.quota(ctx, req.Backend, req.User)
		}
		if problem := f.problem(req.Backend, backend.IMAP); err == nil && problem != "" { // a login does not show a wrong namespace
			err = errors.New(problem)
		}
		r = <-looked
		r.Quota, r.Autocreate = quota, f.Autocreate
		r.Denied, r.Busy = errors.Is(err, imapclient.ErrNotAuthorized), errors.Is(err, imapclient.ErrTooManySessions)
	case req.Check == admin.CheckMail && f.ProbeRecipient != nil && req.Unconfirmed:
		err = f.ProbeLMTP(ctx, req.Backend)
	case req.Check == admin.CheckMail && f.ProbeRecipient != nil:
		if req.Fresh {
			s.majority(ctx) // so that the local map is as new as the caller's
		}
		r.Code, r.Reply, err = f.ProbeRecipient(ctx, req.User)
		r.Reply = replyText(r.Code, r.Reply)
	case req.Check == admin.CheckFilters && req.Backend != "":
		err = f.greetSieve(ctx, req.Backend)
		r.Absent = slices.ContainsFunc(f.Backends.State(req.Backend), func(s backend.State) bool { return s.Service == backend.Sieve && s.Absent })
	default:
		return r, outcome.Refuse("it does not serve the check %q", req.Check)
	}
	switch {
	case err == nil && req.Unconfirmed && req.Check != admin.CheckFilters:
		r.Unconfirmed = true
		r.Untested = "backend " + string(req.Backend) + " has not confirmed to an administrator (move.authname) that it has the inbox, and a test could create an empty one"
	case err == nil, r.Denied, r.Busy:
	case ctx.Err() != nil:
		r.Down, r.Slow = fmt.Sprintf("no response within %v", probeLimit), true
	default:
		r.Down = backend.Cause(err)
		r.Slow = r.Down == backend.Cause(backend.ErrHung)
	}
	return r, nil
}

// lookUp asks the authentication sources. It sends no password, so it counts towards no lockout.
func (f *Frontend) lookUp(ctx context.Context, user mbox.UserID) probeResult {
	trial := f.Login.Try(auth.Anew(ctx), string(user), "", auth.Conn{Protocol: f.Protocol, SessionID: "status", Peer: netip.MustParseAddrPort("127.0.0.1:0")})
	switch {
	case trial.Err == nil && trial.Account.Name != string(user):
		return probeResult{Account: accountAlias, Detail: trial.Account.Name}
	case trial.Err == nil:
		return probeResult{}
	case errors.Is(trial.Err, auth.ErrUnknownUser):
		for _, a := range trial.Answers {
			if errors.Is(a.Err, auth.ErrCannotLookUp) && a.Source != "app_passwords" {
				return probeResult{Account: accountNeedsPassword, Detail: a.Source}
			}
		}
		return probeResult{Account: accountUnknown}
	case auth.StateOf(trial.Err) != auth.Active:
		return probeResult{Account: accountLocked, Detail: Reason(trial.Err)}
	case errors.Is(trial.Err, auth.ErrRejected): // for example by allow_nets, which the user's own address may pass
		return probeResult{Account: accountNeedsPassword, Detail: Reason(trial.Err)}
	}
	return probeResult{Account: accountUnavailable, Detail: Reason(trial.Err)}
}

// seesInbox reports whether the frontend's own identity finds a user's inbox on a backend, as it does if it is an administrator.
func (f *Frontend) seesInbox(ctx context.Context, server mbox.Server, user mbox.UserID) bool {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	conn, err := imapclient.Dialer{Backends: f.Backends}.Connect(ctx, server, "", "")
	if err != nil {
		return false
	}
	defer conn.Logout()
	presence, _ := cyrusadmin.New(conn, f.Namespace).Lookup(ctx, f.Namespace.Inbox(user))
	return presence == cyrusadmin.Present
}

// connect logs in to a backend as the frontend itself. Cyrus creates no inbox for its proxyservers (autocreate.c, autocreate_user).
func (f *Frontend) connect(ctx context.Context, server mbox.Server) error {
	conn, err := imapclient.Dialer{Backends: f.Backends}.Connect(ctx, server, "", "")
	if err == nil {
		conn.Logout()
	}
	return err
}

// quota logs in to a backend for a user, and returns the quota of the inbox.
func (f *Frontend) quota(ctx context.Context, server mbox.Server, user mbox.UserID) (quota []admin.UserQuota, err error) {
	conn, err := imapclient.Dialer{Backends: f.Backends}.Connect(ctx, server, string(user), "")
	if err != nil {
		return nil, err
	}
	defer conn.Logout()
	f.Backends.LoginEnded(server, backend.IMAP, nil)
	lines, err := conn.RunContext(ctx, "GETQUOTAROOT INBOX")
	if errors.As(err, new(*imapclient.StatusError)) {
		return nil, nil // the login works, and quotas are optional
	}
	for _, line := range lines {
		quota = append(quota, parseQuota(line)...)
	}
	return quota, err
}

// parseQuota reads a QUOTA response (RFC 9208 section 4.2.1), and returns nil for any other line.
func parseQuota(line string) (quota []admin.UserQuota) {
	rest, ok := strings.CutPrefix(line, "* QUOTA ")
	p := imapwire.Parser{Data: []byte(rest)}
	root, err := p.Astring(false)
	if !ok || err != nil {
		return nil
	}
	for words := strings.Fields(strings.Trim(string(p.Rest()), " ()\r\n")); len(words) >= 3; words = words[3:] {
		used, errUsed := strconv.ParseInt(words[1], 10, 64)
		limit, errLimit := strconv.ParseInt(words[2], 10, 64)
		if errUsed == nil && errLimit == nil {
			quota = append(quota, admin.UserQuota{Root: root, Resource: strings.ToUpper(words[0]), Used: used, Limit: limit})
		}
	}
	return quota
}

// greetSieve probes a backend's ManageSieve service. Our login there is tested by package checkup.
func (f *Frontend) greetSieve(ctx context.Context, server mbox.Server) error {
	f.Backends.Probe(ctx, server, backend.Sieve)
	for _, state := range f.Backends.State(server) {
		if state.Service == backend.Sieve && state.Absent {
			return errors.New(state.LastError)
		}
	}
	if problem := f.problem(server, backend.Sieve); problem != "" {
		return errors.New(problem)
	}
	return nil
}
