package imap

import (
	"context"
	"sync"
	"sync/atomic"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/placement"
)

// placer holds what the frontend knows for placement: whose turn it is, and the backends' disk space at the last probe.
type placer struct {
	turn atomic.Uint64

	mu    sync.Mutex
	space map[mbox.Server]placement.Space
}

// order returns the servers that may get a new mailbox, the best first.
func (p *placer) order(srv *Server, name mbox.Name) []mbox.Server {
	candidates := srv.cfg.Placement.Candidates(name, srv.cfg.Backends.All())
	count := srv.follow.population()
	for i, c := range candidates {
		candidates[i].Mailboxes, candidates[i].Space = count[c.Server], p.of(c.Server)
		candidates[i].Closed = c.Closed || srv.braked(c.Server)
	}
	return srv.cfg.Placement.Order(candidates, p.turn.Add(1))
}

func (p *placer) of(server mbox.Server) placement.Space {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.space[server]
}

func (p *placer) learn(server mbox.Server, s placement.Space) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.space == nil {
		p.space = make(map[mbox.Server]placement.Space)
	}
	p.space[server] = s
}

// autocreate gives a user who has no INBOX anywhere one, by our own identity, where the placement
// policy says, or at home if the user's account names one. That it fails does not keep the user from logging in.
//
// Cyrus: autocreate_quota, whose other effects the backend brings about at the user's first login.
func (s *session) autocreate(home mbox.Server) {
	if !s.cfg.Autocreate || s.admin {
		return
	}
	if _, err := s.find(s.view.Inbox()); err != error(errNoMailbox) {
		return
	}
	if _, ok := s.cfg.Namespace.View("", true, false).External(s.view.Inbox()); !ok {
		return
	}
	for _, server := range s.srv.place.atHome(s, home) {
		asked, err := s.srv.createAt(s.ctx, server, s.view.Inbox())
		if err != nil {
			s.log().Warn("a new user gets no mailbox there", "mailbox", s.view.Inbox(), "backend", server, "err", err)
		} else {
			s.log().Info("mailbox of a new user", "mailbox", s.view.Inbox(), "backend", server)
		}
		if asked {
			break // whatever came of it: there must not be two
		}
	}
	s.mapChanged()
}

// atHome returns the places for a user's INBOX: home alone if there is one.
func (p *placer) atHome(s *session, home mbox.Server) []mbox.Server {
	switch {
	case home == "":
	case !s.srv.knows(home):
		s.log().Warn("the account names an unknown backend for the new mailbox; it is placed as others are", "backend", home)
	case !s.cfg.Placement.Accepts(home), s.srv.braked(home):
		s.log().Warn("the account names a backend that takes no new users; the mailbox is placed as others are", "backend", home)
	default:
		return []mbox.Server{home}
	}
	return p.order(s.srv, s.view.Inbox())
}

// createAt creates a mailbox under our own identity; asked tells whether it came to that.
func (srv *Server) createAt(ctx context.Context, server mbox.Server, name mbox.Name) (asked bool, err error) {
	err = srv.asAdmin(ctx, server, func(ctx context.Context, admin *cyrusadmin.Client) error {
		asked = true
		return admin.Create(ctx, name)
	})
	return asked, err
}
