package http

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"murder/internal/backend"
	"murder/internal/locate"
	"murder/internal/mbox"
)

const retryAfter = "5" // seconds

// wellKnown are the discovery redirects of RFC 6764 section 5 and RFC 8620 section 2.2. A backend would redirect with its
// own scheme, from https to http (Cyrus: check_namespace in imap/httpd.c).
var wellKnown = map[string]string{
	"/.well-known/caldav":  "/dav/calendars",
	"/.well-known/carddav": "/dav/addressbooks",
	"/.well-known/jmap":    "/jmap",
}

// errForbidden marks a user who has authenticated but is not served.
var errForbidden = errors.New("not served")

// route says where a request goes, and as whom.
type route struct {
	session   *session
	user      string // the owner, for an anonymous request
	anonymous bool
	inbox     mbox.Name
	entry     mbox.Entry // of the inbox, when the request was routed
	server    mbox.Server
	settings  backend.Settings
	upload    *upload      // nil without a body
	effect    effect       // unless it only reads, its response waits for a synchronous replica
	own       bool         // it changes nothing of other users
	targets   []string     // the IDs of the mail folders in which it can store messages
	accounts  []string     // that a JMAP request names
	conn      *backendConn // that has carried it, unless it is anonymous
}

type routeKey struct{}

func routeOf(ctx context.Context) *route { return ctx.Value(routeKey{}).(*route) }

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(sessionKey{}).(*session)
	if r.ContentLength != 0 {
		c.expectBody() // also for net/http, which reads the body of a refused request
	}
	if s.answerLocally(w, r) {
		return
	}
	user, anonymous := s.publisher(r)
	client := anonymousKey
	if !anonymous {
		var ok bool
		if user, ok = s.authenticate(w, r, c); !ok {
			return
		}
		if err := c.slot.Protect(); err != nil {
			s.respond(w, http.StatusServiceUnavailable, "Too many connections.")
			return
		}
		client = user
	}
	if !s.requests.Acquire(client) {
		c.log.Info("request refused: the user has reached http.max_per_user", "user", client)
		s.respond(w, http.StatusServiceUnavailable, "Too many concurrent requests.")
		return
	}
	defer s.requests.Release(client)
	to := &route{session: c, user: user, anonymous: anonymous}
	err := s.locate(r.Context(), to)
	c.record(client, to.server)
	if err != nil {
		s.fail(w, r, to, err)
		return
	}
	r = r.WithContext(context.WithValue(r.Context(), routeKey{}, to))
	if r.ContentLength != 0 {
		to.upload = &upload{ReadCloser: r.Body, from: c}
		r.Body = to.upload
	}
	if !s.occupy(r, to) {
		s.fail(w, r, to, errMoving)
		return
	}
	defer c.request.Store(nil)

	if err := s.admitUpload(r, to); err != nil {
		s.fail(w, r, to, err)
		return
	}
	s.proxy.ServeHTTP(w, r)
}

// answerLocally responds to the requests that must not reach a backend. Paths are allowed by name, because a backend
// serves more than it is configured to: /dblookup/ reads any address book without a password (Cyrus: imap/http_dblookup.c).
func (s *Server) answerLocally(w http.ResponseWriter, r *http.Request) bool {
	path := r.URL.Path // decoded, as the backend will see it
	target, discovery := discover(r)
	switch {
	case strings.ContainsAny(r.Host, `;,"`): // it goes into Forwarded unquoted
		s.respond(w, http.StatusBadRequest, "The Host header is not a host name.")
	case strings.Contains(path, "\x00"), strings.Contains(path, "..") && slices.Contains(strings.Split(path, "/"), ".."):
		s.respond(w, http.StatusBadRequest, `The path contains ".." or a null byte.`)
	case !validTarget(r):
		s.respond(w, http.StatusBadRequest, "The URL is too long, or has a character that must be percent-encoded.")
	case !knownMethod(r):
		s.respond(w, http.StatusNotImplemented, "The method is not supported.")
	case discovery:
		w.Header().Set("Location", target)
		s.respond(w, http.StatusMovedPermanently, "See "+target)
	case r.Method == http.MethodOptions && (r.RequestURI == "*" || path == "/" && r.Header.Get("Authorization") == ""):
		s.options(w)
	case below(path, "/dav"), below(path, "/jmap"), path == "/" && (r.Method == "PROPFIND" || r.Method == http.MethodOptions):
		return false
	default:
		s.respond(w, http.StatusNotFound, "Only /dav and /jmap are served here.")
	}
	return true
}

// discover returns where a well-known path leads. The rest of the path is kept, as by Cyrus.
func discover(r *http.Request) (target string, ok bool) {
	for name, target := range wellKnown {
		if path := rawPath(r); below(path, name) {
			if rest := path[len(name):]; rest != "/" {
				target += rest
			}
			return target, true
		}
	}
	return "", false
}

// options responds to a question about the server as a whole, which is also HAProxy's default health check.
func (s *Server) options(w http.ResponseWriter) {
	if !s.cfg.Directory.Synced() {
		s.respond(w, http.StatusServiceUnavailable, "The server is starting.")
		return
	}
	w.Header().Set("Allow", strings.Join(methods, ", "))
	w.Header().Set("DAV", "1, 2, 3, access-control, extended-mkcol") // what every DAV module of Cyrus has
	s.respond(w, http.StatusOK, "")
}

// below reports whether path is dir or inside it.
func below(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || rest[0] == '/')
}

// locate completes a route with the backend of the user's INBOX.
func (s *Server) locate(ctx context.Context, to *route) error {
	if to.user == "" { // the backend would run the request as the proxy identity
		return fmt.Errorf("%w: the account has no name", errForbidden)
	}
	if !s.cfg.Directory.Synced() {
		return errors.New("the local map is not complete yet")
	}
	to.inbox = s.cfg.Namespace.Inbox(mbox.UserID(to.user))
	switch found := s.locator.Find(ctx, to.inbox); found.Status {
	case locate.Found:
		to.entry, to.server = found.Entry, found.Server()
	case locate.NotFound:
		return fmt.Errorf("%w: the user has no INBOX", errForbidden)
	case locate.Creating, locate.Moving:
		return errMoving
	default:
		return fmt.Errorf("looking up %s: %w", to.inbox, found.Err)
	}
	if s.cfg.Self != "" && to.server == s.cfg.Self {
		return errors.New("the map names this frontend as the backend")
	}
	to.settings = s.cfg.Backends.Settings(to.server)
	if proxy, err := s.cfg.Namespace.Canonical(to.settings.Authname); err == nil && strings.EqualFold(string(proxy), to.user) {
		return fmt.Errorf("%w: the user is the proxy identity", errForbidden)
	}
	return nil
}

// fail responds to a request that no backend has served. Temporary failures must never look like 401 or 404: clients
// would ask for a new password, or drop their copy of the calendar.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, to *route, err error) {
	log := to.session.log.With("user", to.user, "backend", string(to.server), "method", r.Method, "err", err)
	switch {
	case to.anonymous && (errors.Is(err, errForbidden) || errors.Is(err, errNotPublished)):
		s.challenge(w, to.session)
	case errors.Is(err, errForbidden):
		log.Info("request refused")
		s.respond(w, http.StatusForbidden, "This account has no mailbox here.")
	case to.upload != nil && to.upload.failed.Load():
		log.Debug("request body incomplete")
		s.respond(w, http.StatusBadRequest, "The request body is incomplete.")
	case r.Context().Err() != nil:
		log.Debug("client disconnected")
		panic(http.ErrAbortHandler) // returning would send 200 to a client that has only closed its sending side
	default:
		log.Warn("request failed temporarily")
		s.respond(w, http.StatusServiceUnavailable, "The server is temporarily unavailable.")
	}
}

// respond sends a response of our own.
func (s *Server) respond(w http.ResponseWriter, status int, text string) {
	if status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", retryAfter)
	}
	s.metrics.responses.WithLabelValues("frontend", strconv.Itoa(status)).Inc()
	http.Error(w, text, status)
}
