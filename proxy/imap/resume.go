package imap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"

	"murder/internal/auth"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// A detached session resumes only when it may send EXPUNGE or needs its mailbox: in IDLE, at NOOP, or at a command of the
// selected state. So sequence numbers are never translated, and quiet sessions cause no load.

const (
	// resumeWait is how long a command waits for its session to resume.
	resumeWait = 30 * time.Second
	// resumers is how many sessions resume at one backend at a time, so that logins do not starve those that are half done.
	resumers = 8
	// resumePause is how long an attempt waits for its turn, and the mean pause between the attempts for a command.
	resumePause = 200 * time.Millisecond
	// heldPause is that pause while the mailbox is held, when an attempt only reads the local map.
	heldPause = 10 * time.Millisecond
	// idleResumePause is the mean pause between attempts in IDLE.
	idleResumePause = time.Second
)

var (
	errHeld   = errors.New("the mailbox is held")
	errQueued = errors.New("other sessions are resuming")
	// errEnding makes the driver say the BYE that the session has been asked to.
	errEnding = errors.Join(errClient, os.ErrDeadlineExceeded)
)

func jitter(mean time.Duration) time.Duration { return mean/2 + rand.N(mean) }

// resumeSlots limits the sessions that resume at each backend.
type resumeSlots struct {
	mu    sync.Mutex
	taken map[mbox.Server]chan struct{}
}

// acquire returns a nil release if no slot became free soon. A session in IDLE must return to its client meanwhile.
func (r *resumeSlots) acquire(server mbox.Server) (release func()) {
	r.mu.Lock()
	if r.taken == nil {
		r.taken = make(map[mbox.Server]chan struct{})
	}
	if r.taken[server] == nil {
		r.taken[server] = make(chan struct{}, resumers)
	}
	taken := r.taken[server]
	r.mu.Unlock()
	select {
	case taken <- struct{}{}:
		return func() { <-taken }
	case <-time.After(resumePause):
		return nil
	}
}

// endGap resumes a detached session if the command needs its mailbox. One that leaves the mailbox instead must pass the same check
// of the account.
func (s *session) endGap(c *command) error {
	switch s.noticeLoss(); {
	case c.verb.needsMailbox():
		return s.needMailbox(c)
	case s.sel.detached && (c.name == "SELECT" || c.name == "EXAMINE" || c.name == "UNSELECT"):
		if final := finalError(s.checkAccount()); final != nil {
			s.cannotResume(final)
			return errEnding
		}
	}
	return nil
}

// needMailbox resumes a detached session for a command. After nil it is attached, unless the command is NOOP.
func (s *session) needMailbox(c *command) error {
	if s.noticeLoss(); !s.sel.detached {
		return nil
	}
	s.flush()
	for limit := time.Now().Add(resumeWait); ; {
		err := s.tryResume(c)
		switch {
		case s.wish() != nil || !s.alive():
			return errEnding
		case err == nil:
			return nil
		case time.Now().Before(limit):
		case c.name == "NOOP":
			return nil
		default:
			s.cannotResume(&closure{reasonTimeout, "UNAVAILABLE", "Mailbox server lost"})
			return errEnding
		}
		pause := jitter(resumePause)
		if errors.Is(err, errHeld) {
			pause = heldPause
		}
		select {
		case <-time.After(pause):
		case <-s.ctx.Done():
			return errors.Join(errClient, s.ctx.Err())
		}
	}
}

// findTarget looks up the mailbox to which a command of the selected state writes. The session may detach while the lookup
// waits, and the target may move while the session resumes.
func (s *session) findTarget(c *command, lookup func(string) (mbox.Entry, error), ext string) (mbox.Entry, error) {
	for {
		e, err := lookup(ext)
		if s.noticeLoss(); err != nil || !s.sel.detached {
			return e, s.tryCreate(err)
		}
		if err := s.needMailbox(c); err != nil {
			return e, err
		}
	}
}

// tryResume makes one attempt for a command, and asks the session to end if no later attempt can succeed.
func (s *session) tryResume(c *command) error {
	if s.wish() != nil {
		return errEnding
	}
	defer s.failFast()() // the caller retries
	err := s.reattach(c)
	if err == nil {
		reason := "lost"
		if s.gap.planned {
			reason = "moved"
		}
		s.srv.metrics.resumes.WithLabelValues("resumed", reason).Inc()
		s.record("session resumed", "backend", s.sel.at.server, "reason", reason)
		return nil
	}
	final := finalError(err)
	switch {
	case final != nil:
		s.cannotResume(final)
	case errors.Is(err, errQueued):
	case s.gap.failing.IsZero():
		s.gap.failing = time.Now()
		s.log().Debug("cannot resume the session yet", "err", err)
	case time.Since(s.gap.failing) >= s.cfg.ResumeFor:
		s.cannotResume(&closure{reasonTimeout, "UNAVAILABLE", "Mailbox server lost"})
	}
	return err
}

// finalError returns how the session ends after a failed attempt, nil if the failure is temporary.
func finalError(err error) *closure {
	if c, ok := errors.AsType[*closure](err); ok {
		return c
	}
	if text, ok := byeAlert(err); ok {
		return &closure{reasonAccount, "ALERT", text}
	}
	switch {
	case errors.Is(err, errNoMailbox):
		return mailboxGone
	case errors.Is(err, errAuthz):
		return &closure{reasonAccount, "UNAVAILABLE", errAuthz.text}
	case errors.Is(err, errEnable):
		return &closure{reasonUnsupported, "UNAVAILABLE", errEnable.text}
	}
	return nil
}

// reattach selects the mailbox again, wherever it is now, and tells the client what has changed. After a temporary
// failure the client has seen nothing.
func (s *session) reattach(c *command) error {
	r := locate.Locator{Directory: sessionMap{s}, GiveUp: func() bool { return true }}.Find(s.ctx, s.sel.name)
	if s.failedOver() {
		return failedOver
	}
	if r.Held {
		return errHeld
	}
	e, err := located(r)
	if err != nil {
		return err
	}
	server := e.Location.Server()
	release := s.srv.resuming.acquire(server)
	if release == nil {
		return errQueued
	}
	at := s.srv.station(server)
	changes, err := s.findChanges(e)
	release() // before a client that does not read can keep it
	if err == nil && len(changes.gone) > 0 && c.usesNumbers() {
		s.drop(changes.conn)
		err = &closure{reasonNumbers, "UNAVAILABLE", "Mailbox has changed, reconnect"}
	}
	if err != nil {
		if finalError(err) != nil && s.left(e.Name, server) {
			return errMoving // a backend says all kinds of things about a mailbox that is leaving
		}
		return err
	}

	// From here a hold waits for this session. One that began earlier has not, and shows in the map.
	old := s.sel
	sel := old
	sel.at, sel.fence, sel.detached = changes.conn, at.fence, false
	s.setSelected(sel)
	if s.mustLeave() || s.srv.fencedSince(at) {
		s.setSelected(old)
		s.drop(changes.conn)
		return errHeld
	}
	changes.adopt(e)
	if c.name == "CLOSE" {
		sel.untold = true
	} else {
		s.writeRaw(changes.report(s.enabled))
	}
	sel.flagsSent = sel.flagsSent || changes.changed != ""
	s.opened(sel)
	if !sel.untold && !changes.relayFlags(s.enabled) {
		return &closure{reasonBusy, "UNAVAILABLE", "Mailbox server lost"}
	}
	return nil
}

// silentStore matches the arguments of a STORE up to .SILENT: a set, modifiers and the operation.
var silentStore = regexp.MustCompile(`(?i)^ \S+ (?:\([^)]*\) )?[+-]?FLAGS(\.SILENT) `)

// unsilence removes .SILENT from a STORE once a resume has sent flags. The client may have sent the command before it got
// those older flags, and would take them for the result. Nothing shows when it has read them, so this lasts until SELECT.
func (sel *selection) unsilence(c *command) {
	if !sel.flagsSent || c.name != "STORE" && c.name != "UID STORE" {
		return
	}
	if at := silentStore.FindSubmatchIndex(c.line[c.args:]); at != nil {
		c.line = slices.Delete(c.line, c.args+at[2], c.args+at[3])
	}
}

// checkAccount asks whether the user may still log in. If no source can tell, the session continues, as it would have.
func (s *session) checkAccount() error {
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.Limits.BackendLogin)
	defer cancel()
	groups, err := s.cfg.Auth.Groups(ctx, string(s.user), s.authConn())
	locked := s.cfg.Auth.CheckLock(auth.Account{Name: string(s.user), By: s.by}) != nil
	if locked || errors.Is(err, auth.ErrRejected) && s.known {
		return &closure{reasonAccount, "", accountGone}
	}
	if s.credential.Changed(ctx, s.authConn()) {
		return &closure{reasonAccount, "", "The password has changed, log in again"}
	}
	s.groupsAt, s.member = time.Now(), nil // an outstanding lookup is older
	if err := s.become(membership{groups, err}); err != nil {
		return fmt.Errorf("checking the account: %w", err)
	}
	return nil
}
