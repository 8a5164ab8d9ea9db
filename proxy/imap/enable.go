package imap

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/flate"

	"murder/internal/imapclient"
	"murder/internal/inflate"
)

// enable executes ENABLE: at every backend that is open now, and at those opened later (see open). A connection is left as it
// is if a warm one with these extensions can replace it (see toFor and catchUp). The answer is ours, once, whatever they say.
func (s *session) enable(c *command) error {
	names := strings.Fields(strings.ToUpper(string(c.Rest())))
	if len(names) == 0 {
		return bad("ENABLE needs an extension")
	}
	before := s.enabled
	var added []string
	for _, name := range names {
		if e := extensionNamed(name); e&^before != 0 && s.promised.Has(name) && !slices.Contains(added, name) {
			added, s.enabled = append(added, name), s.enabled|e
		}
	}
	if len(added) > 0 {
		for _, b := range s.conns {
			if s.replaceable(b) {
				s.deferred = s.deferred || b == s.sel.at
			} else if err := s.enableAt(b); err != nil {
				if b == s.sel.at {
					return err
				}
				s.drop(b)
			}
		}
		if s.utf8() {
			s.view = s.cfg.Namespace.View(s.user, s.admin, true)
			s.special.forget() // it is keyed by name
		}
	}
	if err := s.say(strings.TrimRight("* ENABLED "+strings.Replace(strings.Join(added, " "), "IMAP4REV2", "IMAP4rev2", 1), " ") + "\r\n"); err != nil {
		return err
	}
	return ok("Completed")
}

// catchUp sends a deferred ENABLE to the backend of the selected mailbox, unless c leaves that mailbox. SOGo enables QRESYNC
// with a mailbox selected and then selects it again, so its first connection stays fit for sessions without QRESYNC.
func (s *session) catchUp(c *command) error {
	if !s.deferred || c.name == "UNSELECT" || c.name == "LOGOUT" {
		return nil
	}
	if s.deferred = false; s.sel.at == nil {
		return nil
	}
	return s.enableAt(s.sel.at)
}

// enableAt brings a connection up to date with what the session has enabled.
func (s *session) enableAt(b *conn) error {
	missing := s.enabled &^ b.enabled
	if missing == 0 {
		return nil
	}
	b.shows |= missing
	names := missing.names()
	got := make(imapclient.Caps)
	x := &exchange{stall: s.cfg.Limits.BackendReply, quiet: b != s.sel.at, all: b == s.sel.at, take: func(line []byte) bool {
		rest, ok := strings.CutPrefix(strings.ToUpper(string(line)), "* ENABLED")
		if ok {
			got = imapclient.ParseCaps(rest)
		}
		return ok
	}}
	err := b.do(x, func(tag string) []byte { return []byte(tag + " ENABLE " + strings.Join(names, " ") + "\r\n") })
	if err == nil {
		err = enabledAll(names, got)
	}
	if err == nil {
		b.enabled |= missing
	}
	return err
}

// compress executes COMPRESS DEFLATE (RFC 4978) on the client's side; the backends' sides are not
// concerned.
func (s *session) compress(c *command) error {
	args, err := c.Args(1)
	if err != nil {
		return err
	}
	if !strings.EqualFold(args[0], "DEFLATE") {
		return bad("Unknown compression")
	}
	if s.deflated {
		return no("COMPRESSIONACTIVE", "DEFLATE is active already")
	}
	// A flush is several writes of the compressor's, but one packet.
	packet := bufio.NewWriter(s.conn)
	w, err := flate.NewWriter(packet, flate.BestSpeed)
	if err != nil {
		return err
	}
	// Whatever anybody says after this answer is compressed.
	s.out.Lock()
	s.out.puts(c.tag + " OK DEFLATE active\r\n")
	err = s.out.flush()
	s.out.dst, s.out.after = w, func() error { return errors.Join(w.Flush(), packet.Flush()) }
	s.out.Unlock()
	if err != nil {
		return fmt.Errorf("%w: %w", errClient, err)
	}
	s.srv.metrics.command(c, "OK", "")
	s.deflated = true
	s.inflate()
	return nil
}

// inflate puts a goroutine that decompresses between the connection and the session. The session waits
// on a pipe, because a decompressor whose read has ended by a deadline is of no use any more.
func (s *session) inflate() {
	near, far := net.Pipe()
	s.sock.SetReadDeadline(time.Time{}) // before the goroutine reads: one may be over
	s.pumps.Go(func() {
		defer s.guard("inflate")
		defer far.Close()
		io.Copy(far, inflate.NewReader(s.conn))
	})
	total := s.in.Total
	s.in.Release()
	s.in = s.newReader(near)
	s.in.Total = total
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clear, s.deadline = near, time.Time{}
}
