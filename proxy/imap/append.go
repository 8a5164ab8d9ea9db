package imap

import (
	"bytes"
	"errors"

	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// appendMessage executes APPEND, with any number of messages (RFC 3502): the mailbox is found and its
// backend ready before the first message is taken, and the messages pass through as they come. They
// are never kept, so a command whose backend is lost is never sent again.
func (s *session) appendMessage(c *command) error {
	ext, head, err := s.firstArg(c)
	if err != nil {
		return err
	}
	name := s.normalized(ext)
	e, err := s.look(name)
	if s.noticeLoss(); err == nil && s.sel.detached && e.Name == s.sel.name { // the client expects EXISTS
		if err := s.needMailbox(c); err != nil {
			return err
		}
		e, err = s.look(name) // it may have moved while the session waited
	}
	if err != nil {
		return s.refuseLiteral(c, s.tryCreate(err))
	}
	if err := s.elsewhere(e.Location.Server(), ext); err != nil {
		return err
	}
	x, err := s.appendAt(e.Location.Server(), e.Name, c, head, c.args)
	if err != nil {
		return err
	}
	if st, code, _ := imapwire.ParseStatus(x.tagged); st == imapwire.No && (isMissing(x.tagged) || imapwire.CodeName(code) == "REFERRAL") {
		return s.tryCreate(s.whyMissing(e)) // the client still has the message, and knows when to come again
	}
	return s.tagged(c, x)
}

// appendAt sends an APPEND or REPLACE to server, and waits for its replica. The mailbox argument starts at head[args].
func (s *session) appendAt(server mbox.Server, to mbox.Name, c *command, head []byte, args int) (*exchange, error) {
	if err := s.admitWrite(server); err != nil {
		return nil, s.refuseLiteral(c, err)
	}
	if at, ok := catenateAt(head, args); ok {
		return s.catenateTo(server, to, c, head, at)
	}
	return s.streamTo(server, to, c, head)
}

// whyMissing explains the answer of a backend that does not know a mailbox of the map: it has been
// moved, which is a matter of time, or it is gone.
func (s *session) whyMissing(e mbox.Entry) error {
	if err := s.barrier(); err != nil {
		return err
	}
	view := s.cfg.Directory.View()
	if locate.Held(view, e.Name) {
		return errMoving
	}
	now, ok := view.Get(e.Name)
	if !ok || now.State == mbox.Active && !s.visible(now) { // one that is being moved has no ACL
		return errNoMailbox
	}
	if now.State == mbox.Active && now.Location.Server() == e.Location.Server() {
		s.suspect(now)
	}
	return errMoving
}

// tryCreate turns "no such mailbox" into what invites a client to create it (RFC 9051 section 6.3.12).
func (s *session) tryCreate(err error) error {
	if errors.Is(err, errNoMailbox) {
		return errTryCreate
	}
	return err
}

// streamTo sends a command to server as it arrives and waits for the answer. A reused connection
// that fails before anything was taken from the client is replaced first.
func (s *session) streamTo(server mbox.Server, to mbox.Name, c *command, head []byte) (*exchange, error) {
	if s.tooBig(c) {
		return nil, s.refuseLiteral(c, errTooBig)
	}
	if unclosed(head) {
		return nil, s.refuseLiteral(c, errUnclosed)
	}
	b, err := s.to(server)
	if err != nil {
		return nil, s.refuseLiteral(c, err)
	}
	x := &exchange{tag: c.tag, hold: true, more: make(chan struct{}, 1), all: b == s.sel.at, removes: c.removes(), stores: to}
	if err := b.begin(x); err != nil {
		return nil, s.refuseLiteral(c, err)
	}
	if err := s.stream(c, b, x, head); err != nil {
		return nil, err
	}
	b.push()
	<-x.done
	s.srv.recordResponse(server, x.tagged)
	if x.err != nil {
		return x, x.err
	}
	return x, b.awaitReplica(x)
}

// tooBig reports whether the next literal is a message beyond our limit.
func (s *session) tooBig(c *command) bool {
	limit := int64(maxLiteral)
	if c.verb.stream && s.cfg.Limits.Append > 0 {
		limit = min(limit, s.cfg.Limits.Append)
	}
	return c.open && c.lit.Size > limit
}

// giveUp ends a command of which b has been sent a part with what no server takes for the end of one, drops
// what the client still sends of it, and waits for the refusal. The error is
// because, or about the client.
func (s *session) giveUp(c *command, b *conn, x *exchange, because error) error {
	b.out.puts(" (\r\n")
	b.out.flush()
	if err := s.refuseLiteral(c, because); errors.Is(err, errClient) {
		b.hangUp(err)
		return err
	}
	<-x.done
	if st, _, _ := imapwire.ParseStatus(x.tagged); x.err == nil && st == imapwire.OK {
		s.log().Error("backend accepted an incomplete command", "cmd", c.name, "backend", b.server)
	}
	return because
}

// firstArg reads the first argument of a command that is to be streamed, also if it is a literal,
// and returns it with the command as far as it has been read.
func (s *session) firstArg(c *command) (arg string, head []byte, err error) {
	head = append([]byte(nil), c.line...)
	p := imapwire.Parser{Data: head, Pos: c.args}
	// A literal right behind the verb is the argument itself.
	if c.open && literalIsFirst(head[c.args:]) {
		if c.lit.Size > mbox.MaxNameLen {
			return "", nil, s.refuseLiteral(c, errBadName)
		}
		if !c.lit.NonSync {
			head = append(head[:len(head)-1], "+}"...)
			if err := s.say("+ Go ahead\r\n"); err != nil {
				return "", nil, err
			}
		}
		head = append(head, "\r\n"...)
		err := s.in.CopyN(c.lit.Size, func(b []byte) error { head = append(head, b...); return nil })
		if err != nil {
			return "", nil, errors.Join(errClient, err)
		}
		if head, err = s.nextLine(head, c); err != nil {
			return "", nil, err
		}
		p.Data = head
	}
	if arg, err = p.Arg(); err != nil {
		return "", head, err
	}
	// A backend may read the client's way of writing it otherwise, and take what follows for another command.
	//
	// Cyrus: getxstring takes ~{5+} for an atom.
	return arg, append(appendName(bytes.Clone(head[:c.args]), arg), head[p.Pos:]...), nil
}

// literalIsFirst reports whether the arguments consist of nothing but a literal announcement.
func literalIsFirst(args []byte) bool {
	if len(args) < 2 || args[0] != ' ' {
		return false
	}
	for _, c := range args[1:] {
		if c == ' ' {
			return false
		}
	}
	return args[1] == '{' || args[1] == '~'
}
