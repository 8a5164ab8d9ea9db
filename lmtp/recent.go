package lmtp

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"murder/internal/mbox"
	"murder/internal/recent"
)

// recordOf describes the reply to a recipient, for murderctl trace and user status.
func (ss *session) recordOf(from string, rc *recipient, rep reply) recent.Delivery {
	text, session := rep.textAndSession()
	if rep.code == 550 && rep.enhanced() == "5.7.1" && rc.route.Status != NoPost {
		text, session = "5.7.1 Refused by a filter or an ACL", "" // a Sieve script's own text can quote the message (RFC 5429)
	}
	return recent.Delivery{At: time.Now(), Code: rep.code, Text: text, Session: session, Backend: string(rc.route.Server),
		Peer: ss.peer.Addr(), From: cmp.Or(from, "<>"), To: rc.address.Path, Unknown: rc.route.Status == Unknown,
		Unprotected: rc.unprotected}
}

// recordRefusal records a reply that came before the message.
func (ss *session) recordRefusal(from string, rc *recipient, rep reply) {
	ss.cfg.Recent.AddRefusal(string(rc.route.User), ss.recordOf(from, rc, rep))
}

// recordResults records the replies to a message, and returns the backends' session IDs.
func (ss *session) recordResults(results []result, msg *message) (sessions []string) {
	for _, res := range results {
		d := ss.recordOf(ss.tx.from, res.rcpt, res.reply)
		d.Size, d.MessageID, d.QueueIDs, d.DateHash = msg.size, msg.ids.message, msg.ids.queues, msg.ids.date
		ss.cfg.Recent.AddDelivery(string(res.rcpt.route.User), d)

		if d.Session != "" && len(sessions) < logged && !slices.Contains(sessions, d.Session) {
			sessions = append(sessions, d.Session)
		}
	}
	return sessions
}

// textAndSession splits the last line, which has the enhanced code. Cyrus appends its session ID to a success and to a
// quota failure (lmtp_err.et).
func (r reply) textAndSession() (text, session string) {
	if len(r.lines) == 0 {
		return "", ""
	}
	text, session, _ = strings.Cut(r.lines[len(r.lines)-1], " SESSIONID=<")
	return text, strings.TrimSuffix(session, ">")
}

// Recipient returns the user whose inbox an address names.
func (m Mapping) Recipient(address string) (mbox.UserID, bool) {
	a, err := ParseAddress(address)
	if err != nil {
		return "", false
	}
	t, ok := m.Target(a)
	return t.User, ok && !t.Shared
}

// ProbeRecipient returns the reply that mail for a user would get now, and sends no message. It trusts the local map. The
// backend is asked only about the user's own inbox, because RCPT can make it create one. An error is the backend's failure.
func (s *Server) ProbeRecipient(ctx context.Context, user mbox.UserID) (code int, text string, err error) {
	rep, err := s.probeRecipient(ctx, user)
	if err != nil || len(rep.lines) == 0 {
		return rep.code, "", err
	}
	return rep.code, rep.lines[len(rep.lines)-1], nil
}

// ownReply returns the reply for a user if it does not depend on a backend, and otherwise the recipient to offer there.
func (s *Server) ownReply(user mbox.UserID) (reply, *recipient) {
	address, err := ParseAddress(string(user))
	if err != nil {
		return replyRecipientPath, nil
	}
	route, _ := s.cfg.Resolver.Peek(address, "")
	switch {
	case route.Status != Found || route.Instead:
		return s.replyFor(route), nil
	case s.cfg.Replication.WouldAdmit(route.Server) != nil:
		return replyNoReplica, nil
	case s.store.room() != nil:
		return replySpoolFull, nil
	}
	return reply{}, &recipient{address: address, route: route}
}

func (s *Server) probeRecipient(ctx context.Context, user mbox.UserID) (reply, error) {
	rep, rc := s.ownReply(user)
	if rc == nil {
		return rep, nil
	}
	c, err := dial(ctx, &s.cfg, rc.route.Server, new(progress))
	if err != nil {
		return reply{}, err
	}
	defer c.quit()
	defer context.AfterFunc(ctx, func() { c.conn.Close() })()
	if deadline, limited := ctx.Deadline(); limited {
		c.conn.SetDeadline(deadline)
	}
	rep, err = c.ask(c.mail(&envelope{}, 0))
	if err != nil || !rep.is2xx() {
		return rep, err
	}
	if rep, err = c.ask(c.rcpt(rc)); err == nil && rep.denies(rc) {
		return replyNotAtBackend, nil
	}
	return rep, err
}
