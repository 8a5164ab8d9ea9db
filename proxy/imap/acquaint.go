package imap

import (
	"context"
	"strings"

	"murder/internal/mbox"
)

// errNobody refuses a login while no backend has been seen since the start.
var errNobody = no("UNAVAILABLE", "No mail server can be reached, try again later")

// acquaint makes sure that the user's own backend has said what it can do, or any if that one is down, before the client is
// told: clients remember the first answer. After the start of a whole site the first login may come before the first look
// at the backends, or that may have come too early.
func (srv *Server) acquaint(ctx context.Context, user mbox.UserID) error {
	if srv.cfg.ProbeInterval <= 0 {
		return nil
	}
	srv.refresh.Wanted()
	inbox, _ := srv.cfg.Directory.View().Get(srv.cfg.Namespace.Inbox(user))
	if home := inbox.Location.Server(); home != "" {
		srv.meet(ctx, home)
	}
	if srv.caps.any() {
		return nil
	}
	list := srv.cfg.Backends.All()
	met := make(chan struct{}, len(list))
	for _, server := range list {
		srv.work.Go(func() {
			srv.meet(srv.ctx, server)
			met <- struct{}{}
		})
	}
	for range list {
		select {
		case <-met:
		case <-ctx.Done():
		}
		if srv.caps.any() {
			return nil
		}
	}
	if len(list) > 0 {
		return errNobody
	}
	return nil
}

// meet visits a backend that has not been seen yet, once for all who wait for it.
func (srv *Server) meet(ctx context.Context, server mbox.Server) {
	if srv.caps.of(server) != nil {
		return
	}
	visit := srv.meetings.DoChan(string(server), func() (any, error) {
		srv.visit(srv.ctx, server, false)
		return nil, nil
	})
	select {
	case <-visit:
	case <-ctx.Done():
	}
}

// any reports whether a backend has been seen.
func (t *capTable) any() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.servers) > 0
}

// searchedForLimit is in how many mailboxes of others a user may be let in for his APPENDLIMIT to be found out.
const searchedForLimit = 1000

// promise is what the client is told. A limit that differs between the backends is left out of what they have in common: it
// is promised to those users whose own backends all have the same.
func (s *session) promise() offer {
	o := s.commonOffer()
	if s.admin || !s.srv.caps.limits() {
		return o
	}
	view := s.cfg.Directory.View()
	if !s.srv.awaitTables(view) { // the user may have folders on any backend
		return o
	}

	limit := ""
	same := func(e mbox.Entry) bool {
		server := e.Location.Server()
		if server == "" {
			return true
		}
		now := s.srv.caps.limitOf(server)
		if limit == "" {
			limit = now
		}
		return now != "" && now == limit
	}
	agree, searched := true, 0
	mbox.Subtree(view, s.view.Inbox(), func(e mbox.Entry) bool { agree = same(e); return agree })
	grantedView{view, s.srv.follow.others(s.user, s.groups)}.Ascend("", func(e mbox.Entry) bool {
		searched++
		agree = agree && searched <= searchedForLimit && same(e)
		return agree
	})
	if agree && limit != "" {
		o.text = strings.TrimSpace(o.text + " " + s.srv.caps.shown([]string{limit}))
	}
	return o
}

// limits reports whether the backends have different limits for messages.
func (t *capTable) limits() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.differ
}

// limitOf returns the APPENDLIMIT= of a backend, "" if it has none.
func (t *capTable) limitOf(server mbox.Server) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for name := range t.servers[server] {
		if strings.HasPrefix(name, appendLimit) {
			return t.capped(name)
		}
	}
	return ""
}
