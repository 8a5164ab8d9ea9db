package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"murder/cluster"
	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/lmtp"
	"murder/mupdate"
	"murder/proxy/imap"
	"murder/proxy/login"
)

// What operators ask the running program for, beside the map: sessions, backends, and what is wrong.
// The parts appear here as they start.
type operations struct {
	mu      sync.Mutex
	servers []sessionServer
	mupdate *mupdate.Server // nil if it is not served
	lmtp    *lmtp.Server    // nil if it is not served
}

// sessionServer is a protocol whose sessions can be listed and ended.
type sessionServer struct {
	list func() []admin.Session
	kick func(id, reason string) bool
}

func (o *operations) addSessions(s sessionServer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.servers = append(o.servers, s)
}

func (o *operations) addMUPDATE(s *mupdate.Server) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mupdate = s
}

// followers are who follows the map at this node.
func (o *operations) followers() []netip.Addr {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mupdate == nil {
		return nil
	}
	return o.mupdate.Followers()
}

// signOns are how clients have signed on at this node's MUPDATE server.
func (o *operations) signOns() (list []admin.SignOn) {
	o.mu.Lock()
	srv := o.mupdate
	o.mu.Unlock()
	if srv == nil {
		return nil
	}
	for _, s := range srv.SignOns() {
		seen := admin.SignOn{Peer: s.Peer, Mechanism: s.Mechanism, Failures: s.Failures, Reason: s.Reason}
		for _, server := range s.Servers {
			seen.Servers = append(seen.Servers, string(server))
		}
		seen.Signed, seen.Failed = time.Since(s.Signed), time.Since(s.Failed)
		list = append(list, seen)
	}
	return list
}

func (o *operations) addLMTP(s *lmtp.Server) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lmtp = s
}

// spool returns the directory for messages, and why none can be kept there; nil also where no mail is delivered.
func (o *operations) spool() (dir string, trouble error) {
	o.mu.Lock()
	srv := o.lmtp
	o.mu.Unlock()
	if srv == nil {
		return "", nil
	}
	return srv.Spool()
}

// clear forgets the servers, which have been shut down.
func (o *operations) clear() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.servers, o.mupdate, o.lmtp = nil, nil, nil
}

func (o *operations) sessionServers() []sessionServer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.servers)
}

func imapSessions(s *imap.Server) sessionServer {
	return sessionServer{kick: s.Kick, list: func() (list []admin.Session) {
		for _, i := range s.Sessions() {
			list = append(list, admin.Session{ID: i.ID, Protocol: "imap", User: i.User, Peer: i.Peer, TLS: i.TLS, Since: i.Since,
				Active: i.Active, Command: i.Command, Mailbox: i.Mailbox, Backends: i.Backends, In: i.In, Out: i.Out})
		}
		return list
	}}
}

// loginServer is a protocol on top of package login.
type loginServer interface {
	Sessions() []login.Info
	Kick(id, reason string) bool
}

func loginSessions(protocol string, s loginServer) sessionServer {
	return sessionServer{kick: s.Kick, list: func() (list []admin.Session) {
		for _, i := range s.Sessions() {
			session := admin.Session{ID: i.ID, Protocol: protocol, User: i.User, Peer: i.Peer, TLS: i.TLS, Since: i.Since, Active: i.Active}
			if i.Backend != "" {
				session.Backends = []string{i.Backend}
			}
			list = append(list, session)
		}
		return list
	}}
}

// Requests that coordinators put to the processes of all nodes.
const (
	askSessions = "process-sessions"
	askKick     = "process-kick"
)

type kickRequest struct {
	ID     string `json:"id"`
	Reason string `json:"reason"`
}

// answers are what this process tells a coordinator.
func (d *daemon) answers() map[string]cluster.Answerer {
	return map[string]cluster.Answerer{
		askSessions: func(_ context.Context, body json.RawMessage) (any, error) {
			var user string
			err := json.Unmarshal(body, &user)
			return d.ownSessions(user), err
		},
		askKick: func(_ context.Context, body json.RawMessage) (any, error) {
			var req kickRequest
			err := json.Unmarshal(body, &req)
			return err == nil && d.ownKick(req), err
		},
		askForget: func(_ context.Context, body json.RawMessage) (any, error) {
			var user string
			err := json.Unmarshal(body, &user)
			if err == nil {
				d.users.forget(d.sameNames([]string{user})[0])
			}
			return err == nil, err
		},
		migration.AskFollowers: func(context.Context, json.RawMessage) (any, error) { return d.operations.followers(), nil },
		migration.AskSignOns:   func(context.Context, json.RawMessage) (any, error) { return d.operations.signOns(), nil },
	}
}

// maxSessions bounds one node's list, which has to fit into one message.
const maxSessions = 10000

func (d *daemon) ownSessions(user string) []admin.Session {
	var list []admin.Session
	user = d.sameNames([]string{user})[0]
	for _, s := range d.operations.sessionServers() {
		for _, session := range s.list() {
			if (user == "" || session.User == user) && len(list) < maxSessions {
				session.Node = d.cfg.Node.ID
				list = append(list, session)
			}
		}
	}
	return list
}

func (d *daemon) ownKick(req kickRequest) bool {
	for _, s := range d.operations.sessionServers() {
		if s.kick(req.ID, req.Reason) {
			d.log.Info("session ended by an operator", "conn", req.ID)
			return true
		}
	}
	return false
}

// gather asks all nodes and adds up their lists.
func gather[T any](ctx context.Context, d *daemon, method string, in any) (all []T, missing map[string]string, only string, err error) {
	replies, err := d.node.AskAll(ctx, method, in)
	if err != nil {
		return nil, nil, "", err
	}
	if !d.cfg.Votes() {
		only = d.cfg.Node.ID
	}
	missing = map[string]string{}
	for _, r := range replies {
		var some []T
		if r.Err == nil {
			r.Err = json.Unmarshal(r.Body, &some)
		}
		if r.Err != nil {
			missing[r.Node] = r.Err.Error()
		}
		all = append(all, some...)
	}
	return all, missing, only, nil
}

// Sessions implements admin.Process.
func (d *daemon) Sessions(ctx context.Context, user string) (a admin.SessionList, err error) {
	a.Sessions, a.Missing, a.Only, err = gather[admin.Session](ctx, d, askSessions, user)
	return a, err
}

// Kick implements admin.Process.
func (d *daemon) Kick(ctx context.Context, id, reason string) (admin.KickAnswer, error) {
	replies, err := d.node.AskAll(ctx, askKick, kickRequest{id, reason})
	if err != nil {
		return admin.KickAnswer{}, err
	}
	for _, r := range replies {
		if string(r.Body) == "true" {
			return admin.KickAnswer{Node: r.Node}, nil
		}
	}
	e := &admin.Error{Code: http.StatusNotFound, Message: "no session " + id, Hint: "murderctl session list"}
	if !d.cfg.Votes() {
		e.Hint = "this node looks among its own sessions only: ask a coordinator, or the node itself"
	}
	return admin.KickAnswer{}, e
}

// Backends implements admin.Process.
func (d *daemon) Backends(ctx context.Context) (admin.BackendList, error) {
	return d.node.Backends().List(ctx)
}

// AllowShrink implements admin.Process.
func (d *daemon) AllowShrink() error {
	d.operations.mu.Lock()
	srv := d.operations.mupdate
	d.operations.mu.Unlock()
	if srv == nil {
		return &admin.Error{Code: http.StatusConflict, Message: "this node does not serve MUPDATE yet"}
	}
	srv.AllowShrink()
	d.log.Warn("next dump may be smaller: an operator allowed it")
	return nil
}

const certificateWarning = 14 * 24 * time.Hour

// findings are what this process has to say to an operator.
func (d *daemon) findings() []admin.Finding {
	var list []admin.Finding
	problem := func(kind, subject, next, format string, args ...any) {
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: kind, Subject: subject, Next: next, Detail: fmt.Sprintf(format, args...)})
	}
	if dir, trouble := d.operations.spool(); trouble != nil {
		problem("spool", dir, "make it writable for the user of murderd, with space, or name another folder: lmtp.spool_dir",
			"no message is taken, each gets a temporary failure: %v", trouble)
	}
	d.users.retry()
	for _, name := range slices.Sorted(maps.Keys(d.users.remotes)) {
		for server, err := range d.users.remotes[name].Down() {
			problem("sign-on", server, "murderctl user test NAME asks it again", "users.%s: %v", name, err)
		}
	}
	if d.cert != nil {
		if left := time.Until(d.cert.Expires()); left < certificateWarning {
			problem("certificate", d.cfg.TLS.CertFile, "renew it; it is read again when it changes", "the certificate shown to clients ends in %d days", int(left.Hours()/24))
		}
	}
	if text := d.backups.trouble(time.Now()); text != "" {
		problem("backup", d.cfg.Backup.Dir, "murderctl backup save FILE, and look at the log", "%s", text)
	}
	return list
}

var _ admin.Process = (*daemon)(nil)
