package lmtp

import (
	"context"
	"time"

	"murder/internal/mbox"
	"murder/internal/recent"
)

// record keeps the reply to a user's mail for murderctl user status.
func (ss *session) record(route *Route, rep reply, size int64) {
	if route.User == "" || len(rep.lines) == 0 {
		return
	}
	text := rep.lines[len(rep.lines)-1] // it has the enhanced code
	if rep.code == 550 && rep.enhanced() == "5.7.1" {
		text = "5.7.1 Refused by a filter or an ACL" // a Sieve script's own text can quote the message (RFC 5429)
	}
	ss.cfg.Recent.AddDelivery(string(route.User),
		recent.Delivery{At: time.Now(), Code: rep.code, Text: text, Size: size, Backend: string(route.Server), Peer: ss.peer.Addr()})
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
	case s.cfg.Replication.Admit(route.Server) != nil:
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
	rep, err = c.ask(c.mail(&envelope{}, 0))
	if err != nil || !rep.is2xx() {
		return rep, err
	}
	if rep, err = c.ask(c.rcpt(rc)); err == nil && rep.denies(rc) {
		return replyNotAtBackend, nil
	}
	return rep, err
}
