package lmtp

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"murder/internal/locate"
	"murder/internal/mbox"
)

// Replication decides when mail for a backend may be acknowledged. *syncrep.Service satisfies it.
type Replication interface {
	// Synchronous reports whether Confirm may block or fail.
	Synchronous(server mbox.Server) bool
	// Admit fails if nothing may be stored on the server now. It does not block.
	Admit(server mbox.Server) error
	// WouldAdmit is Admit for a probe, which does not count as a write.
	WouldAdmit(server mbox.Server) error
	// Confirm succeeds when mail that the server has stored may be acknowledged. It reports whether that has only one copy.
	Confirm(ctx context.Context, server mbox.Server, stored []mbox.Stored) (unprotected bool, err error)
}

// asynchronous is the Replication that never waits.
type asynchronous struct{}

func (asynchronous) Synchronous(mbox.Server) bool { return false }
func (asynchronous) Admit(mbox.Server) error      { return nil }
func (asynchronous) WouldAdmit(mbox.Server) error { return nil }

func (asynchronous) Confirm(context.Context, mbox.Server, []mbox.Stored) (bool, error) {
	return false, nil
}

// admits reports whether mail may be sent to a backend now, and logs why not.
func (s *Server) admits(log *slog.Logger, server mbox.Server) bool {
	err := s.cfg.Replication.Admit(server)
	if err != nil {
		log.Info("mail is deferred until it can be replicated", "backend", string(server), "err", err)
	}
	return err == nil
}

// conclude settles a recipient. On a success at a synchronous backend, awaitReplica has the last word.
func (t *transfer) conclude(rc *recipient, rep reply) {
	if !rep.is2xx() || !t.synchronous && !t.cfg.Replication.Synchronous(t.c.server) {
		t.settle(rc, rep.passedOn())
		return
	}

	place := placeOf(rc.route, t.cfg.Resolver.Folder)
	if t.c.ownID {
		_, place.Session = rep.textAndSession()
	}
	rc.settled = true
	t.stored, t.places = append(t.stored, result{rc, rep.passedOn()}), append(t.places, place)
}

// placeOf says where a delivery is, unless Sieve has filed it. The backend may match a detail that names no folder to any of the
// user's (lmtpd.c, deliver_local).
func placeOf(route Route, find func(mbox.Name) locate.Status) mbox.Stored {
	if route.Folder != route.Name && find(route.Folder) == locate.Found {
		return mbox.Stored{Mailbox: route.Folder, Delivered: true}
	}
	return mbox.Stored{Mailbox: route.Name, Delivered: true, Subtree: !route.Shared && strings.Contains(route.Path, "+")}
}

// awaitReplica settles the recipients for whom a synchronous backend has stored the message. After a failure only the MTA
// sends it again: a second attempt here would store another copy.
func (t *transfer) awaitReplica(server mbox.Server, p *pool) {
	d, stored := t.delivery, t.stored
	if len(stored) == 0 {
		return
	}
	d.tell()

	endWait := p.admission.beginWait()
	unprotected, err := d.cfg.Replication.Confirm(d.ctx, server, t.places)
	endWait(err == nil && !unprotected)
	if err != nil {
		p.repeats.noteFailure(time.Now())
		d.srv.metrics.uncertain.Add(float64(len(stored)))
		d.log.Warn("message stored, but not confirmed on the replica; the MTA will send it again",
			"backend", string(server), "rcpts", len(stored), "err", err)
	}

	for _, res := range stored {
		if err != nil {
			res.reply = replyUnconfirmed
		}
		res.rcpt.unprotected = unprotected
		d.settle(res.rcpt, res.reply)
	}
}
