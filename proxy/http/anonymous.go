package http

import (
	"errors"
	"net/http"
	"regexp"
)

// publishedPath matches what lies in one calendar or address book, and gives its owner. Cyrus checks the ACL of those for a
// GET without credentials (http_allow_noauth_get in imap/httpd.c).
var publishedPath = regexp.MustCompile(`^/dav/(?:calendars|addressbooks)/user/([^/]+)/[^/]`)

// anonymousKey counts all anonymous requests as those of one user. No account has a space in its name.
const anonymousKey = "anonymous requests"

// errNotPublished makes every refusal of an anonymous request a challenge, which reveals nothing about the user.
var errNotPublished = errors.New("not published")

// AllowAnonymous lets clients without credentials read the calendars and address books whose ACL admits anyone. Call it
// before Serve.
func (s *Server) AllowAnonymous() {
	s.anonymousTransport = s.newTransport() // the connections of the other one stay logged in
}

// publisher returns the owner of what a request without credentials asks for, if it may be passed on.
func (s *Server) publisher(r *http.Request) (user string, ok bool) {
	reads := (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.ContentLength == 0 && r.Header["X-Http-Method-Override"] == nil
	if s.anonymousTransport == nil || !reads || r.Header.Get("Authorization") != "" {
		return "", false
	}
	m := publishedPath.FindStringSubmatch(r.URL.Path)
	if m == nil {
		return "", false
	}
	owner, err := s.cfg.Namespace.Canonical(m[1])
	return string(owner), err == nil
}
