package http

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-sasl"

	"murder/internal/auth"
	"murder/internal/limit"
	"murder/proxy/login"
)

// accounts accepts every user with the password "sécret", and counts the checks.
type accounts struct{ checks atomic.Int32 }

func (a *accounts) Verify(_ context.Context, user, password string, _ auth.Conn) (auth.Account, error) {
	a.checks.Add(1)
	switch {
	case user == "outage":
		return auth.Account{}, auth.ErrUnavailable
	case password != "sécret":
		return auth.Account{}, auth.ErrRejected
	}
	return auth.Account{Name: user}, nil
}

func (a *accounts) Lookup(_ context.Context, user string, _ auth.Conn) (auth.Account, error) {
	return auth.Account{Name: user}, nil
}

func withAuth(a auth.Config) func(*login.Config) {
	a.Pause = -1
	return func(cfg *login.Config) { cfg.Auth = auth.NewMechanisms(a) }
}

func TestPasswords(t *testing.T) {
	source := new(accounts)
	s := newSite(t, echo, withAuth(auth.Config{Source: source}))
	c, good := s.dial(), "Authorization: "+basic("alice", "sécret")
	wantChecks := func(want int32) {
		t.Helper()
		if got := source.checks.Load(); got != want {
			t.Errorf("%d password checks, want %d", got, want)
		}
	}
	c.ask(401, "GET /dav/").has(t, "WWW-Authenticate", `Basic realm="mail", charset="UTF-8"`)
	c.ask(200, "GET /dav/", good)
	c.ask(200, "GET /dav/", good)
	wantChecks(1)
	s.gate.Inside()[0].verified.expires = time.Now()
	c.ask(200, "GET /dav/", good)
	wantChecks(2)
	s.dial().ask(200, "GET /dav/", good)
	wantChecks(3)

	c.ask(200, "GET /dav/", "Authorization: "+basic("alice", "s\xe9cret"))
	c.ask(503, "GET /dav/", "Authorization: "+basic("outage", "sécret"))
	for _, bad := range []string{"Basic !", "Basic", basic("", "sécret"), basic("alice", ""), "Bearer token", "Digest x"} {
		c.ask(401, "GET /dav/", "Authorization: "+bad)
	}
}

func TestFailedLoginsAreLimited(t *testing.T) {
	s := newSite(t, echo, withAuth(auth.Config{Source: new(accounts), AllowPlaintext: true, Failures: limit.NewFailures(2, time.Hour, 100)}), behindProxy)
	c := s.dial()
	c.write(proxyHeader)
	for range 5 {
		c.ask(401, "GET /dav/") // no failure
	}
	c.ask(401, "GET /dav/", "Authorization: "+basic("alice", "one"))
	c.ask(401, "GET /dav/", "Authorization: "+basic("alice", "two"))
	c.ask(429, "GET /dav/", "Authorization: "+basic("alice", "sécret"))
}

// tokens is OAUTHBEARER with one valid token. Like the real mechanism it reports a refusal in a challenge.
type tokens struct {
	proven  auth.Proven
	refused error
}

func (s *tokens) Next(response []byte) ([]byte, bool, error) {
	switch {
	case s.refused != nil:
		return nil, false, s.refused
	case string(response) == "n,,\x01auth=Bearer good\x01\x01":
		return nil, true, s.proven("", auth.Proof{Name: "carol"}, nil)
	}
	s.refused = s.proven("", auth.Proof{}, auth.ErrRejected)
	return []byte("{}"), false, nil
}

func (s *tokens) Refused() error { return s.refused }

func TestBearerTokens(t *testing.T) {
	c := newSite(t, echo, withAuth(auth.Config{Source: new(accounts), Further: map[string]auth.Mechanism{auth.OAuthBearer: {
		Usable: auth.Conn.Private,
		Start:  func(_ context.Context, _ auth.Conn, proven auth.Proven) sasl.Server { return &tokens{proven: proven} },
	}}})).dial()
	c.ask(200, "GET /jmap/", "Authorization: bearer good").has(t, "Got-Authorize-As", "carol")
	c.ask(401, "GET /jmap/", "Authorization: Bearer bad").has(t, "WWW-Authenticate", `Basic realm="mail", charset="UTF-8"`, `Bearer realm="mail"`)
}

// slow is a backend that holds requests for /dav/slow until release is closed.
func slow() (handler http.HandlerFunc, started, release chan struct{}) {
	started, release = make(chan struct{}, 1), make(chan struct{})
	return func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/dav/slow" {
			started <- struct{}{}
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
	}, started, release
}

func TestLimits(t *testing.T) {
	handler, started, release := slow()
	s := newSite(t, handler, func(cfg *login.Config) { cfg.Limits = login.Limits{Connections: 2, PerUser: 1} })
	first, second := s.dial(), s.dial()
	first.send("GET /dav/slow", alice)
	<-started
	second.ask(503, "GET /dav/", alice)
	second.ask(200, "GET /dav/", carol)
	s.dial().want(503)
	close(release)
	first.want(200)
	first.ask(200, "GET /dav/", alice)
	first.ask(431, "GET /dav/", alice, "X-Long: "+strings.Repeat("x", maxHeader+8192))
}

func TestOnlyConnectionsWithoutLoginAreEvicted(t *testing.T) {
	handler, _, _ := slow()
	s := newSite(t, handler, func(cfg *login.Config) { cfg.Limits.Connections = 3 })
	user, idle := s.dial(), s.dial()
	user.ask(200, "GET /dav/", alice)
	idle.ask(401, "GET /dav/")
	s.dial().ask(401, "GET /dav/")

	if _, err := s.gate.Limit.Acquire(netip.MustParseAddr("192.0.2.1"), nil); err != nil {
		t.Fatal(err)
	}
	idle.wantClosed()
	user.ask(200, "GET /dav/", alice)
}

func TestKick(t *testing.T) {
	handler, started, _ := slow()
	s := newSite(t, handler)
	c := s.dial()
	c.send("GET /dav/slow", alice)
	<-started
	list := s.Sessions()
	if len(list) != 1 || list[0].User != "alice" || list[0].Backend != "be1" {
		t.Fatalf("sessions: %+v", list)
	}
	if s.Kick("other", "") || !s.Kick(list[0].ID, "") {
		t.Error("Kick must find exactly the listed id")
	}
	c.wantClosed()
}

func TestShutdownWaitsOnlyForRunningRequests(t *testing.T) {
	handler, started, release := slow()
	s := newSite(t, handler)
	idle, busy := s.dial(), s.dial()
	idle.ask(200, "GET /dav/", alice)
	busy.send("GET /dav/slow", alice)
	<-started
	done := make(chan error)
	go func() { done <- s.Shutdown(t.Context()) }()
	idle.wantClosed()
	close(release)
	busy.want(200)
	busy.wantClosed()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
