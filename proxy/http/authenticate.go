package http

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"murder/internal/auth"
)

// verifiedFor is how long a connection's credentials are accepted without checking them again. Together with the cache of
// a directory's responses, it must stay below 10 s.
const verifiedFor = 4 * time.Second

// realm is the same on every frontend, because clients store passwords by realm.
const realm = `realm="mail"`

// credentials are the last ones that were accepted on a connection.
type credentials struct {
	digest  [sha256.Size]byte // of the Authorization and Authorize-As headers
	user    string
	by      string
	admin   bool
	byAdmin bool
	basis   auth.Credential
	rights  uint64 // auth.Mechanisms.RightsVersion before the check
	expires time.Time
}

// authenticate returns the user of a request. If there is none, it has responded.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request, c *session) (user string, ok bool) {
	header := r.Header.Get("Authorization")
	if header == "" {
		s.challenge(w, c)
		return "", false
	}
	digest := sha256.Sum256([]byte(header + "\n" + r.Header.Get("Authorize-As")))
	rights := s.cfg.Auth.RightsVersion()
	if digest == c.verified.digest && rights == c.verified.rights && time.Now().Before(c.verified.expires) &&
		s.cfg.Auth.CheckLock(auth.Account{Name: c.verified.user, By: c.verified.by}) == nil {
		return c.verified.user, true
	}
	account, err := s.verify(r, c)
	if err == nil {
		if digest != c.verified.digest {
			s.metrics.logins.WithLabelValues("ok").Inc()
			c.log.Info("login", append([]any{"user", account.Name, "tls", c.secure}, account.Facts()...)...)
		}
		c.verified = credentials{digest: digest, user: account.Name, by: account.By, admin: account.Admin, basis: account.Credential,
			byAdmin: account.ByAdmin, rights: rights, expires: time.Now().Add(verifiedFor)}
		return account.Name, true
	}
	outcome := "unavailable"
	switch {
	case errors.Is(err, auth.ErrTooManyFailures):
		s.respond(w, http.StatusTooManyRequests, "Too many failed logins. Try again later.")
	case errors.Is(err, auth.ErrUnavailable), r.Context().Err() != nil:
		s.respond(w, http.StatusServiceUnavailable, "Authentication is temporarily unavailable.")
	default:
		outcome = "refused"
		s.challenge(w, c)
	}
	s.metrics.logins.WithLabelValues(outcome).Inc()
	return "", false
}

// challenge asks for credentials, unless they would cross the network in clear text.
func (s *Server) challenge(w http.ResponseWriter, c *session) {
	if !s.cfg.Auth.PlaintextAllowed(c.client) {
		s.respond(w, http.StatusForbidden, "Passwords are accepted only over HTTPS.")
		return
	}
	w.Header().Add("WWW-Authenticate", "Basic "+realm+`, charset="UTF-8"`)
	if s.tokenMechanism(c) != "" {
		w.Header().Add("WWW-Authenticate", "Bearer "+realm)
	}
	s.respond(w, http.StatusUnauthorized, "Authentication is required.")
}

// verify checks Basic (RFC 7617) or Bearer (RFC 6750) credentials.
func (s *Server) verify(r *http.Request, c *session) (auth.Account, error) {
	if user, password, ok := r.BasicAuth(); ok {
		user, password = toUTF8(user), toUTF8(password)
		account, err := s.cfg.Auth.Password(r.Context(), user, password, c.client)
		// As in Cyrus, an administrator or a proxy may act as a user. The header means nothing for others.
		if as := r.Header.Get("Authorize-As"); err == nil && as != "" && (account.Admin || account.Proxy) {
			return s.exchange(r.Context(), auth.Plain, toUTF8(as)+"\x00"+user+"\x00"+password, c)
		}
		return account, err
	}
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		return s.verifyToken(r.Context(), token, c)
	}
	return auth.Account{}, auth.ErrUnknownMechanism
}

// tokenMechanism returns a SASL mechanism that accepts bearer tokens on this connection, "" if there is none.
func (s *Server) tokenMechanism(c *session) string {
	offered := s.cfg.Auth.Names(c.client)
	for _, mech := range []string{auth.OAuthBearer, auth.XOAuth2} {
		if slices.Contains(offered, mech) {
			return mech
		}
	}
	return ""
}

// verifyToken runs the SASL exchange that an IMAP client would, so that the same rules apply. The token cannot contain
// the separator: net/http refuses control characters in headers.
func (s *Server) verifyToken(ctx context.Context, token string, c *session) (auth.Account, error) {
	mech, message := s.tokenMechanism(c), "auth=Bearer "+token+"\x01\x01"
	if mech == auth.OAuthBearer {
		message = "n,,\x01" + message // RFC 7628 section 3.1
	}
	return s.exchange(ctx, mech, message, c)
}

// exchange runs a SASL mechanism that needs a single message.
func (s *Server) exchange(ctx context.Context, mech, message string, c *session) (auth.Account, error) {
	x, err := s.cfg.Auth.Start(ctx, mech, c.client)
	if err != nil {
		return auth.Account{}, err
	}
	_, done, err := x.Next([]byte(message))
	if err == nil && !done { // the challenge describes a refusal, which Stop counts and logs
		err = errors.Join(auth.ErrRejected, x.Stop())
	}
	return x.Result().Account, err
}

// toUTF8 converts from ISO 8859-1, which some clients use whatever the challenge says (RFC 7617 appendix B.2).
func toUTF8(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	runes := make([]rune, len(s))
	for i := range len(s) {
		runes[i] = rune(s[i])
	}
	return string(runes)
}
