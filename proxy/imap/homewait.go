package imap

import (
	"errors"
	"fmt"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// A session that has been connected to its home backend never gets NO because that backend is down. Clients such as K-9 Mail
// treat NO as permanent and drop the queued action, but retry after a lost connection, which is what Cyrus alone gives them.
// So a command waits for the backend, and the session ends without a tagged response if the wait or the connection fails.

// errHomeLost marks the errors that end the session in this way.
var errHomeLost = errors.New("home backend lost")

// waitsFor reports whether the current command waits for a server that is down.
func (s *session) waitsFor(server mbox.Server) bool {
	return s.reachedHome && !s.noWait && s.isHome(server)
}

// failFast turns the wait off until restore is called.
func (s *session) failFast() (restore func()) {
	old := s.noWait
	s.noWait = true
	return func() { s.noWait = old }
}

// isOutage reports whether a backend has failed, rather than turned the user away, refused a command or sent too long a response.
// Those would recur after each reconnect.
func isOutage(err error) bool {
	_, dismissed := byeAlert(err)
	_, refused := errors.AsType[*imapclient.StatusError](err)
	if dismissed || refused || errors.Is(err, imapwire.ErrLineTooLong) {
		return false
	}
	return isDown(err) || errors.Is(err, locate.ErrFenced) || errors.Is(err, locate.ErrOwnerInDoubt)
}

// markHomeLost adds errHomeLost to an error of server, if it applies.
func (s *session) markHomeLost(server mbox.Server, err error) error {
	if err == nil || !isOutage(err) || !s.waitsFor(server) {
		return err
	}
	return fmt.Errorf("%w: %w", errHomeLost, err)
}

// lossError is the error of a command whose connection has ended.
func (c *conn) lossError(cause error) error {
	err := fmt.Errorf("%w: %w", errLost, cause)
	if c.home && isOutage(err) && !errors.Is(cause, errVanished) {
		return fmt.Errorf("%w: %w", errHomeLost, err)
	}
	return err
}

// awaitHome connects to the home backend, and retries while that is down. ESEARCH calls it from another goroutine than the driver.
func (s *session) awaitHome(server mbox.Server, hello string) (*backendConn, error) {
	deadline := time.Now().Add(min(resumeWait, s.cfg.ResumeFor))
	for {
		so, err := s.connectWatched(server, hello)
		if !isOutage(err) {
			return so, err
		}
		if s.wish() != nil || !time.Now().Before(deadline) {
			s.end("UNAVAILABLE", "Mailbox server lost") // also keeps a command with several mailboxes from waiting for each
			return nil, fmt.Errorf("%w: %w", errHomeLost, err)
		}

		s.flush()
		select {
		case <-time.After(jitter(resumePause)):
		case <-s.ctx.Done():
			return nil, errors.Join(errClient, s.ctx.Err())
		}

		if s.wish() != nil { // the command of a kicked session must not run
			return nil, fmt.Errorf("%w: %w", errHomeLost, err)
		}
		inbox := locate.In(s.cfg.Directory.View(), s.view.Inbox())
		if inbox.Status != locate.Found || !s.srv.same(inbox.Server(), server) {
			return nil, fmt.Errorf("%w: %w", errHomeLost, errSwitching)
		}
	}
}

// endHomeLost reports errHomeLost.
func (s *session) endHomeLost(c *command, err error) {
	s.log().Warn("session closed without a response to its command", "cmd", c.name, "err", err)
	s.srv.metrics.command(c, "NO", "UNAVAILABLE")

	s.end("UNAVAILABLE", "Mailbox server lost")
	bye := s.wish() // an earlier reason takes precedence
	s.sayBye(bye.code, bye.text)
}
