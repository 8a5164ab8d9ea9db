package auth

import (
	"errors"
	"regexp"
	"time"

	"murder/internal/recent"
)

// mailAddress is strict about the domain, so that a password such as jane@2024 is not kept when it is typed as the name.
var mailAddress = regexp.MustCompile(`^([^@]+)@([a-z0-9-]+\.)+[a-z]{2,}$`)

// SessionRefused corrects the record of a login that has failed after its credentials were accepted.
func (m *Mechanisms) SessionRefused(c Conn, why string) {
	m.cfg.Recent.FailLogin(c.Protocol, c.SessionID, why)
}

// record keeps the result of a login for murderctl user status. Only a refusal keeps its own text: other errors can
// quote what the client sent.
func (m *Mechanisms) record(c Conn, a attempt, err error) {
	if m.cfg.Recent == nil || a.user == "" {
		return
	}
	login := recent.Login{At: time.Now(), Protocol: c.Protocol, Mechanism: a.mech, Peer: m.Client(c).Addr(), Session: c.SessionID}
	switch {
	case err == nil:
	case errors.Is(err, ErrRejected), errors.Is(err, ErrNotAuthorized):
		login.Failure = reason(err)
	case errors.Is(err, ErrTooManyFailures):
		login.Failure = "rate limited after too many failures"
	case errors.Is(err, ErrMalformed):
		login.Failure = "malformed response"
	case errors.Is(err, ErrUnavailable):
		login.Failure = "authentication source unavailable"
	default:
		login.Failure = "interrupted"
	}
	name := m.counted(a.user)
	m.cfg.Recent.AddLogin(name, login)
	if parts := mailAddress.FindStringSubmatch(name); parts != nil && errors.Is(err, ErrUnknownUser) {
		login.Name = name
		m.cfg.Recent.AddLogin(parts[1], login)
	}
}
