package imap

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/internal/imapwire"
	"murder/internal/mbox"
	"murder/internal/recent"
)

// Replication decides when a command that changes something may be acknowledged. *syncrep.Service satisfies it. It is asked for
// each command, so a change applies to open sessions.
type Replication interface {
	// Synchronous reports whether Confirm may block or fail.
	Synchronous(server mbox.Server) bool
	// Admit fails if no mail may be stored on the server now. It does not block.
	Admit(server mbox.Server) error
	// Confirm succeeds when what the server has stored may be acknowledged. It reports whether that has only one copy.
	Confirm(ctx context.Context, server mbox.Server, stored []mbox.Stored) (unprotected bool, err error)
}

// asynchronous is the Replication that never waits.
type asynchronous struct{}

func (asynchronous) Synchronous(mbox.Server) bool { return false }
func (asynchronous) Admit(mbox.Server) error      { return nil }

func (asynchronous) Confirm(context.Context, mbox.Server, []mbox.Stored) (bool, error) {
	return false, nil
}

const unreplicatedText = "The last command was not confirmed on the replica; reconnect and check its result"

var (
	errNoReplica = no("UNAVAILABLE", "The server of this mailbox has no working replica, try again later")
	// errUnreplicated ends the session without a tagged response: OK would promise a second copy, and NO would claim that
	// nothing was stored (RFC 9051 sections 6.3.12 and 6.4.7).
	errUnreplicated = errors.New("the change is not confirmed on the replica")
)

// admitWrite returns the refusal of a command that would store messages on server, or nil.
func (s *session) admitWrite(server mbox.Server) error {
	if err := s.cfg.Replication.Admit(server); err != nil {
		return fmt.Errorf("%w: %w", errNoReplica, err)
	}
	return nil
}

// awaitReplica returns nil when the client may learn the result of x, a completed command that stores messages.
func (c *conn) awaitReplica(x *exchange) error {
	if !c.s.cfg.Replication.Synchronous(c.server) || !x.succeeded() {
		return nil
	}

	stored := c.s.withSeenState(mbox.Stored{Mailbox: x.stores})
	if x.removes {
		stored = append(stored, changeOf(c.s.sel.name))
	}
	return c.awaitMail(stored)
}

// awaitMail takes a list that begins with new mail.
func (c *conn) awaitMail(stored []mbox.Stored) error {
	unprotected, err := c.confirm(c.s.ctx, stored)
	if unprotected { // under no user, because it is no delivery
		c.s.cfg.Recent.AddDelivery("", recent.Delivery{At: time.Now(), Code: 250, Unprotected: true, Protocol: "imap",
			Backend: string(c.server), From: string(c.s.user), To: string(stored[0].Mailbox)})
	}
	return err
}

func (c *conn) confirm(ctx context.Context, stored []mbox.Stored) (unprotected bool, err error) {
	defer c.postponeDrain()() // a switchover would fail the confirmation
	if unprotected, err = c.s.cfg.Replication.Confirm(ctx, c.server, stored); err != nil {
		return false, fmt.Errorf("%w: %w", errUnreplicated, err)
	}
	return unprotected, nil
}

func (x *exchange) succeeded() bool {
	st, _, _ := imapwire.ParseStatus(x.tagged)
	return st == imapwire.OK
}

// postponeDrain makes a switchover wait until done is called. Calls may be nested.
func (c *conn) postponeDrain() (done func()) {
	c.postponed.Add(c.nc)
	return c.postponed.Done
}

// endWithoutResult reports errUnreplicated or errPartlyCopied.
func (s *session) endWithoutResult(c *command, err error) {
	s.log().Warn("session closed without a response to its command", "cmd", c.name, "err", err)
	s.srv.metrics.command(c, "NO", "UNAVAILABLE")
	if errors.Is(err, errPartlyCopied) {
		s.sayBye("UNAVAILABLE", "The last command may have copied only some messages; reconnect and check its result")
		return
	}
	s.sayBye("UNAVAILABLE", unreplicatedText)
}
