// Package provision creates, renames, deletes and erases users and shared mailboxes, and sets their quotas and rights. A coordinator
// sends ordinary IMAP commands to the backend, which updates the map and its replica as for any client. It also restores
// their deleted messages.
//
// The operations are admin routes only. A frontend can only have a user name cleared that has no inbox.
package provision

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/internal/auth"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrusconf/profile"
	"murder/internal/imapclient"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// changeTimeout allows for a large user in the storage layout of Cyrus 3.4, whose files are linked one by one.
const changeTimeout = time.Hour

// Config is what the service needs of its node.
type Config struct {
	Backends *backends.Registry
	// Placement returns where this node places new users, or nil unless it is a frontend.
	Placement func() *placement.Config
	// Account looks up a user in a frontend's sources. It fails only if they are unavailable.
	Account func(context.Context, mbox.UserID) (Account, error)
	// AppPasswords returns this node's file of app passwords, and those that a user has in it.
	AppPasswords func(mbox.UserID) (file string, list []auth.AppPassword)
	// AppDatabases returns this node's SQL sources in which a user has app passwords.
	AppDatabases func(context.Context, mbox.UserID) ([]string, error)
	// ForgetLogins drops this node's cached password checks of a user.
	ForgetLogins func(mbox.UserID)
	// RemoveOldFiles removes what moves have left of the user with an inbox's unique ID, and describes what stays permanently.
	RemoveOldFiles func(ctx context.Context, uniqueID string) (remains []string, err error)
	Backups        Backups
	// Profile is pairoptions.Current.
	Profile func(context.Context, *service.Host, mbox.Server) profile.Profile
	// KickAll is sessions.Service.KickAll.
	KickAll func(ctx context.Context, user string, match func(admin.Session) bool, reason string) (users []string, complete bool)
}

// Service changes mailboxes on their backends. Call Register before the node starts.
type Service struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin
	turn  atomic.Uint64 // of placements
	modes deleteModes
	pool  pool

	autocreating sync.Mutex // see autocreateInTurn

	unexpunges atomic.Int32  // in progress
	releasing  chan struct{} // held while a frontend's request is served
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin = h, cfg, cfg.Backends.Admin(backends.ReachInService).Verified()
	s.modes.delayed = make(map[mbox.Server]time.Time)
	s.releasing = make(chan struct{}, 1)
	h.Register(service.Service{Name: "provision", Lead: s.followReuses, Findings: s.findings, Calls: []service.Call{
		callRelease.Handle(s.serveRelease),
		callPlacement.Handle(s.servePlacement),
		callAccounts.Handle(s.serveAccounts),
		callAppPasswords.Handle(s.serveAppPasswords),
	}})
}

// latest returns the current map, or why this node cannot change mailboxes.
func (s *Service) latest(ctx context.Context) (directory, error) {
	v, err := s.admin.Latest(ctx)
	if err != nil {
		return directory{}, err
	}
	d := directory{v, s.admin.Namespace()}
	return d, s.checkSetup(d)
}

func (s *Service) checkSetup(d directory) error {
	if s.admin.Authname() == "" {
		return outcome.Refuse("%v: set it to an administrator of the backends", cyrusadmin.ErrNoIdentity)
	}
	return d.checkNamespace()
}

func (s *Service) dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return nil, backendError(server, "logging in", err)
	}
	return c, nil
}

// backendError blames the backend. A bare timeout would be reported as a lack of quorum.
func backendError(server mbox.Server, doing string, err error) error {
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return outcome.Refuse("%s: %s refused: %.200s", doing, server, refusal.Text)
	}
	reason := err.Error()
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		reason = "it did not respond in time"
	}
	return &admin.Error{Code: http.StatusBadGateway, Message: fmt.Sprintf("%s on %s: %s", doing, server, reason),
		Hint: "see " + admin.Suggest("backend check", string(server))}
}

// changeError is backendError for a command that Cyrus may carry out although its response is lost.
func changeError(server mbox.Server, doing string, name mbox.Name, err error) error {
	reported := backendError(server, doing+" "+string(name), err)
	if lost, ok := errors.AsType[*admin.Error](reported); ok {
		lost.Message += "; the outcome is unknown"
		lost.Hint = "before you retry, check " + admin.Suggest("mailbox show", string(name))
	}
	return reported
}

// uninterrupted returns the context for a change of several steps, which must finish even if the client disconnects.
func uninterrupted(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
}
