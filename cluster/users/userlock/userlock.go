// Package userlock lets administrators lock users. A lock is replicated state. Each frontend checks its own replica at
// every login, and closes the sessions of users who become locked. Delivery does not look at locks.
//
// It also records which lines of the frontends' files are revoked, and which token subject belongs to which user.
package userlock

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

var (
	callAccount = service.Method[string, []account]{Name: "lock-account", Access: service.Relayed, NotToAgents: true}
	callEnforce = service.Method[string, []int]{Name: "lock-enforce", Access: service.Relayed, NotToAgents: true}
)

const (
	maxReason = 256
	// farewell is what clients are told. The reason is for administrators only.
	farewell = "this account has been locked"

	watchEvery = time.Second
	// loginTime is how long after a lock a login that was checked just before it can still become a session.
	loginTime = time.Minute
)

// Config is what the service needs of its process.
type Config struct {
	Namespace mbox.Namespace
	// Account returns the account that a login name leads to, and whether a source knows it. name is empty on a node
	// that authenticates no users.
	Account func(ctx context.Context, typed string) (name string, known bool)
	// Recipient returns the mailbox that receives the mail for an address.
	Recipient func(address string) (mbox.Name, bool)
	// Disconnect closes this node's sessions that match, and returns their number.
	Disconnect func(match func(admin.Session) bool, reason string) int
	// Forget clears this node's authentication cache for a user.
	Forget func(user string)
	// Line returns this node's users file and the digest of a user's line in it; with a label, those of an app password.
	Line func(user, label string) (file, digest string)
	// Outbox is the file for revocations that wait for a quorum.
	Outbox string
}

// Service locks and unlocks users. Call Register before the node starts.
type Service struct {
	host *service.Host
	cfg  Config

	recent     recentLines
	committing sync.Mutex // guards Config.Outbox
}

// account is one node's view of a typed name.
type account struct {
	Name  string `json:"name"`
	Known bool   `json:"known"` // to a source, or by its mailbox
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg = h, cfg
	h.Register(service.Service{Name: "userlock", Run: s.watch, Calls: []service.Call{
		callLine.Handle(s.ownLine),
		callAccount.Handle(func(ctx context.Context, _ identity.Member, typed string) ([]account, error) {
			ctx, cancel := context.WithTimeout(ctx, 2*service.CallTimeout)
			defer cancel()
			if name, known := cfg.Account(ctx, typed); name != "" {
				return []account{s.withMailbox(typed, name, known)}, nil
			}
			return nil, nil
		}),
		callEnforce.Handle(func(ctx context.Context, _ identity.Member, user string) ([]int, error) {
			cfg.Forget(user) // the stolen password must not work from the cache after the unlock
			if _, err := h.Barrier(ctx); err != nil {
				return nil, err
			}
			return []int{s.disconnect()}, nil
		}),
	}})
}

// withMailbox takes an unknown name for the user who has that mailbox, or who receives the mail for that address.
func (s *Service) withMailbox(typed, name string, known bool) account {
	v, ns := s.host.State(), s.cfg.Namespace
	if _, exists := v.Get(ns.Inbox(mbox.UserID(name))); known || exists {
		return account{name, true}
	}
	if inbox, ok := s.cfg.Recipient(strings.TrimSpace(typed)); ok && inbox.IsInbox() {
		if _, exists := v.Get(inbox); exists {
			owner, _ := ns.Owner(inbox)
			return account{string(owner), true}
		}
	}
	return account{name, false}
}

// resolve asks the frontends, because only their sources know that two names are one account.
func (s *Service) resolve(ctx context.Context, typed string) (account, error) {
	found := service.Survey(ctx, s.host, callAccount, typed)
	if i := slices.IndexFunc(found.Items, func(a account) bool { return a.Known }); i >= 0 || len(found.Items) > 0 {
		return found.Items[max(i, 0)], nil
	}
	id, err := s.cfg.Namespace.Canonical(typed)
	if err != nil {
		return account{}, &admin.Error{Code: http.StatusBadRequest, Message: fmt.Sprintf("%.80q is not a user name: %v", typed, err)}
	}
	return s.withMailbox(typed, string(id), false), nil
}

// current returns the latest state, or why this node cannot change locks.
func (s *Service) current(ctx context.Context) (*fsm.View, error) {
	switch {
	case !s.host.Member():
		return nil, service.ErrNotMember
	case s.host.Role == identity.Agent:
		return nil, outcome.Refuse("node %s is an agent: run the command on a coordinator or a frontend", s.host.ID)
	}
	if _, err := s.host.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.host.State(), nil
}

func (s *Service) lock(ctx context.Context, req admin.LockRequest) (report admin.LockReport, err error) {
	if req.Reason = strings.TrimSpace(req.Reason); req.Reason == "" || len(req.Reason) > maxReason {
		return report, &admin.Error{Code: http.StatusBadRequest, Message: fmt.Sprintf("a lock needs a reason of at most %d bytes", maxReason)}
	}
	if _, err := s.current(ctx); err != nil {
		return report, err
	}
	who, err := s.resolve(ctx, req.User)
	if err != nil {
		return report, err
	}
	if !who.Known && !req.Force {
		return report, &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("%q has no mailbox, and no authentication source knows the name", who.Name),
			Hint: "murderctl mailbox search finds users, and --force locks the name anyway"}
	}
	admin.Describe(ctx, who.Name, "reason "+req.Reason)
	if err := admin.MayChange(ctx, mbox.UserID(who.Name)); err != nil {
		return report, err
	}

	lock := fsm.UserLock{User: who.Name, Reason: req.Reason, By: req.By, At: s.host.Now().Unix()}
	if err := s.host.Propose(ctx, fsm.LockUser{Lock: lock}); err != nil {
		return report, err
	}
	return s.enforce(ctx, lock), nil
}

func (s *Service) unlock(ctx context.Context, req admin.LockRequest) (report admin.LockReport, err error) {
	v, err := s.current(ctx)
	if err != nil {
		return report, err
	}
	if req.Reset != "" {
		return s.reset(ctx, v, req)
	}
	lock, locked := v.UserLock(req.User) // as the list shows it, even if the sources have changed since
	if !locked {
		who, err := s.resolve(ctx, req.User)
		if err != nil {
			return report, err
		}
		if lock, locked = v.UserLock(who.Name); !locked {
			return report, &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("%q is not locked", who.Name), Hint: "murderctl user locks lists the locked users"}
		}
	}
	admin.Describe(ctx, lock.User, "reason "+cmp.Or(strings.TrimSpace(req.Reason), "not given"))
	if err := admin.MayChange(ctx, mbox.UserID(lock.User)); err != nil {
		return report, err
	}

	if err := s.host.Propose(ctx, fsm.UnlockUser{User: lock.User}); err != nil {
		return report, err
	}
	return s.enforce(ctx, lock), nil
}

// enforce waits until every node has the latest locks, and reports those that have not confirmed it.
func (s *Service) enforce(ctx context.Context, lock fsm.UserLock) admin.LockReport {
	closed := service.Survey(ctx, s.host, callEnforce, lock.User)
	report := admin.LockReport{UserLock: describe(lock), Missing: closed.Missing, Only: closed.Only, Removed: membership.Unconfirmed(s.host.State())}
	for _, n := range closed.Items {
		report.Disconnected += n
	}
	return report
}

func (s *Service) disconnect() int {
	v := s.host.State()
	locked := func(user string) bool { _, ok := v.UserLock(user); return ok }
	return s.cfg.Disconnect(func(session admin.Session) bool { return locked(session.User) || locked(session.By) }, farewell)
}

// watch closes sessions on a node that the command did not reach, and those whose login was under way.
func (s *Service) watch(ctx context.Context) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	var seen int64
	var until time.Time
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		var sum int64 // changes with any new lock; listing all sessions costs much more
		for l := range s.host.State().UserLocks {
			sum += l.At
		}
		if sum != seen {
			seen, until = sum, time.Now().Add(loginTime)
		}
		if sum != 0 && time.Now().Before(until) {
			s.disconnect()
		}
		_ = s.commit(ctx, nil) // the command has warned, and the next tick tries again
	}
}

// describe converts a lock for the admin API.
func describe(l fsm.UserLock) admin.UserLock {
	return admin.UserLock{User: l.User, Reason: l.Reason, By: l.By, Since: time.Unix(l.At, 0).UTC()}
}

// Routes is the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.LockUser.Handle(s.lock),
		admin.UnlockUser.Handle(s.unlock),
		admin.RevokeCredential.Handle(s.revoke),
		admin.ListLocks.Handle(func(context.Context, admin.None) ([]admin.UserLock, error) {
			list := []admin.UserLock{}
			for l := range s.host.State().UserLocks {
				list = append(list, describe(l))
			}
			return list, nil
		}),
	}
}
