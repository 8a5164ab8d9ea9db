package imap

import (
	"errors"
	"runtime/debug"
	"time"
)

// farewell is why a session is to end.
type farewell struct {
	code, text string
	patient    bool // what has been sent to the backend is answered first
}

// end asks the session to say BYE at the next line boundary. Any goroutine may call it.
func (s *session) end(code, text string) { s.endAs(farewell{code: code, text: text}) }

// endAs is end in a way of its own.
func (s *session) endAs(f farewell) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ending == nil {
		s.ending = &f
	}
	s.interrupt()
}

var longAgo = time.Unix(1, 0)

// interrupt ends the driver's wait for the client; s.mu is held.
func (s *session) interrupt() {
	if s.waiting {
		s.clear.SetReadDeadline(longAgo)
	}
	s.unpark()
}

func (s *session) wish() *farewell {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ending
}

// abort cuts the client off: its stream stands where no text may follow.
func (s *session) abort(why string) {
	s.log().Warn("session aborted", "why", why)
	s.kill()
}

func (s *session) kill() {
	s.mu.Lock()
	s.dead = true
	s.mu.Unlock()
	s.sock.Close()
	s.rouse()
}

// breakOff ends a session from outside, whatever it waits for. Any goroutine may call it.
func (s *session) breakOff(why string) {
	s.bare().Warn("session aborted", "why", why)
	s.kill()
	s.sever()
}

// sever closes all its connections, and those to come.
func (s *session) sever() {
	s.sock.Close()
	s.mu.Lock()
	s.severed = true
	if s.stop != nil {
		s.stop()
	}
	opened := s.conns
	s.unpark()
	s.mu.Unlock()
	for _, c := range opened {
		c.nc.Close()
		c.rouse()
	}
}

// lostSelected is called when the backend of the session's mailbox has gone, or the mailbox from there. It ends the
// session if there is a reason not to resume.
func (s *session) lostSelected(c *conn, cause error, reason closeReason) {
	if reason == reasonNone {
		s.nudge()
		return
	}
	if errors.Is(cause, errClient) {
		return
	}
	s.srv.metrics.resumes.WithLabelValues("closed", reason.String()).Inc()
	alert, dismissed := byeAlert(cause)
	switch {
	case errors.Is(cause, errLeft): // see leaveBackend
		s.log().Info("session closed instead of resumed", "backend", c.server, "reason", reason.String())
	case errors.Is(cause, errVanished) || !c.here():
		s.log().Info("selected mailbox was moved, renamed or deleted", "backend", c.server)
		s.end(mailboxGone.code, mailboxGone.text)
	case dismissed:
		s.log().Info("backend closed the session", "backend", c.server, "err", cause)
		s.end("ALERT", alert)
	default:
		s.log().Warn("lost the connection to the selected mailbox's backend", "backend", c.server, "err", cause, "reason", reason.String())
		s.end("UNAVAILABLE", "Mailbox server lost")
	}
}

// guard keeps a panic to its session.
func (s *session) guard(where string) {
	if p := recover(); p != nil {
		s.log().Error("panic", "where", where, "panic", p, "stack", string(debug.Stack()))
		s.srv.metrics.panics.Inc()
		s.abort("panic")
	}
}

// close releases everything the session holds, but for the connection that its user's next one shall find.
func (s *session) close() {
	s.flush()
	s.srv.follow.unwatch(s, s.sel.name)
	s.conn.Close()
	s.sock.Close()
	s.mu.Lock()
	s.clear.Close()
	s.dead = true
	if s.alarm != nil {
		s.alarm.Stop()
	}
	s.mu.Unlock()
	heir := s.heir
	for _, c := range s.conns {
		if heir == nil || c != heir.conn {
			c.close()
		}
		s.gone(c)
	}
	s.rest()
	if heir != nil {
		s.srv.work.Add(1)
		defer s.srv.work.Done()
		defer s.tidy(heir)
	} else {
		s.pumps.Wait()
	}
	s.in.Release()
	s.leave()
	s.srv.forget(s)
}
