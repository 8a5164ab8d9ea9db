package imap

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// maxMove bounds how many mailboxes one XFER names.
const maxMove = 10_000

// xfer executes "XFER pattern server [partition]". The source backends do the work; a frontend has
// nothing to send.
func (s *session) xfer(c *command) error {
	if !c.Accept(' ') {
		return fmt.Errorf("%w: an argument is missing", imapwire.ErrSyntax)
	}
	pattern, err := c.Astring(true)
	if err != nil {
		return err
	}
	server, err := c.Arg()
	if err != nil {
		return err
	}
	partition := ""
	if !c.AtEnd() {
		if partition, err = c.Arg(); err != nil {
			return err
		}
	}
	if err := c.Finish(); err != nil {
		return err
	}
	if !s.srv.knows(mbox.Server(server)) {
		return no("NONEXISTENT", "No such server")
	}
	if partition != "" && !isTag([]byte(partition)) {
		return no("CANNOT", "Invalid partition name")
	}
	list, err := s.matching(pattern)
	if err != nil {
		return err
	}
	return s.move(c, list, mbox.At(mbox.Server(server), partition))
}

// matching returns the mailboxes a pattern names. A pattern with wildcards means whole users and
// shared mailboxes, because folders of a user do not travel alone.
func (s *session) matching(pattern string) ([]mbox.Entry, error) {
	if !strings.ContainsAny(pattern, "*%") {
		e, err := s.resolve(pattern)
		return []mbox.Entry{e}, err
	}
	if err := s.upToDate(); err != nil {
		return nil, err
	}
	p := mbox.CompilePattern("", pattern, s.view.Separator())
	var list []mbox.Entry
	movable := func(e mbox.Entry) bool {
		_, owned := e.Name.User()
		return e.State == mbox.Active && (!owned || e.Name.IsInbox()) && !s.cfg.Namespace.IsDeleted(e.Name)
	}
	s.view.Scan(mbox.Personal, []mbox.Pattern{p}).Over(s.cfg.Directory.View(), movable, func(e mbox.Entry) bool {
		if ext, ok := s.view.External(e.Name); ok && p.Match(ext) {
			list = append(list, e)
		}
		return len(list) <= maxMove
	})
	switch {
	case len(list) == 0:
		return nil, errNoMailbox
	case len(list) > maxMove:
		return nil, no("LIMIT", "Too many mailboxes in one command")
	}
	return list, nil
}

// move sends each mailbox from where it is to want, one after the other, relays the progress the
// backends report, and believes the map about the end of it.
func (s *session) move(c *command, list []mbox.Entry, want mbox.Location) error {
	target := want.Server()
	list = slices.DeleteFunc(list, func(e mbox.Entry) bool { return e.Location.Server() == target })
	if len(list) == 0 {
		return ok("All mailboxes are already on that server")
	}
	if s.srv.braked(target) {
		return no("UNAVAILABLE", "That server has many missing mailboxes and accepts no new ones; see murderctl doctor")
	}
	if err := s.admitWrite(target); err != nil {
		return err
	}
	failed := make(map[mbox.Name]bool)
	for _, e := range list {
		x, err := s.xferOne(e, want)
		if errors.Is(err, errUnreplicated) {
			return err
		}
		if st, _, text := imapwire.ParseStatus(x.tagged); err != nil || st != imapwire.OK {
			failed[e.Name] = true
			s.log().Warn("moving a mailbox failed", "mailbox", e.Name, "backend", target, "err", err, "answer", text)
			if len(list) > 1 {
				continue
			}
			if err != nil {
				return err
			}
			x.tagged = append([]byte(c.tag+" "), bytes.SplitN(x.tagged, []byte(" "), 2)[1]...)
			return s.tagged(c, x)
		}
	}
	s.mapChanged()
	return s.afterMove(list, failed, target)
}

// afterMove says what the map shows: which mailboxes have stayed where they were, and which folders of those that were moved.
func (s *session) afterMove(list []mbox.Entry, failed map[mbox.Name]bool, target mbox.Server) error {
	var stayed, behind, nowhere []string
	note := func(names *[]string, e mbox.Entry) {
		if ext, ok := s.view.External(e.Name); ok {
			*names = append(*names, string(ext))
		}
	}
	for _, e := range list {
		left := s.leftBehind(e, target)
		if failed[e.Name] || len(left) > 0 && left[0].Name == e.Name {
			note(&stayed, e)
			continue
		}
		for i, folder := range left {
			if i < maxExamined {
				if gone, err := s.srv.lacks(s.ctx, folder); gone && err == nil {
					note(&nowhere, folder)
					continue
				}
			}
			note(&behind, folder)
		}
	}
	switch {
	case len(stayed) > 0:
		text := fmt.Sprintf("%d of %d mailboxes were not moved, the first is %s", len(stayed), len(list), stayed[0])
		if len(behind) > 0 {
			text += "; of the others stayed " + some(behind)
		}
		return no("CANNOT", text)
	case len(behind) > 0:
		return no("CANNOT", "Moved, but not "+some(behind))
	case len(nowhere) > 0:
		return ok("Moved. Its server does not have what the map shows as " + some(nowhere))
	}
	return ok("Completed")
}

// maxExamined is how many folders that a move has left behind are looked for at their server.
const maxExamined = 100

// some names the first ones.
func some(names []string) string {
	const most = 5
	text := strings.Join(names[:min(len(names), most)], ", ")
	if more := len(names) - most; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// xferOne has one mailbox, with what belongs to it, sent from where it is.
func (s *session) xferOne(e mbox.Entry, want mbox.Location) (*exchange, error) {
	// Cyrus: an XFER may take as long as the mailbox is large.
	x := &exchange{stall: 24 * time.Hour, changes: []mbox.Stored{changeOf(e.Name)}}
	ext, ok := s.view.External(e.Name)
	if !ok {
		return x, errBadName
	}

	// The source logs in at the target without verifying its certificate (Cyrus: tls.c, tls_init_clientengine), so we do first.
	noop := func(tag string) []byte { return []byte(tag + " NOOP\r\n") }
	if err := s.ask(want.Server(), true, &exchange{stall: s.cfg.Limits.BackendReply}, noop); err != nil {
		return x, err
	}

	err := s.ask(e.Location.Server(), false, x, func(tag string) []byte {
		return []byte(tag + " " + cyrusadmin.XferCommand(ext, want) + "\r\n")
	})
	if target := s.at(want.Server()); err == nil && x.succeeded() && target != nil {
		err = target.awaitMail([]mbox.Stored{{Mailbox: e.Name, Subtree: true}})
	}
	if err == nil {
		_ = s.say("") // the move continues without its client
	}
	return x, err
}

// leftBehind returns what of a mailbox is still elsewhere after a move that was said to be complete.
func (s *session) leftBehind(e mbox.Entry, target mbox.Server) (left []mbox.Entry) {
	if s.unsynced {
		return nil
	}
	mbox.Subtree(s.cfg.Directory.View(), e.Name, func(child mbox.Entry) bool {
		if _, owned := child.Name.User(); !owned && child.Name != e.Name {
			return false // shared mailboxes move one by one
		}
		if child.State == mbox.Active && child.Location.Server() != target {
			left = append(left, child)
			s.log().Warn("mailbox is still on another backend after a move", "mailbox", child.Name, "backend", child.Location.Server())
		}
		return true
	})
	return left
}
