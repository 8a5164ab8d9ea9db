package http

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/proxy/login"
	"murder/proxy/login/logintest"
	"murder/test/kit/safety"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

var (
	alice = "Authorization: " + basic("alice", "secret")
	carol = "Authorization: " + basic("carol", "secret")
)

// site is a frontend before one backend, be1, which holds alice and carol.
type site struct {
	*Server
	t        *testing.T
	dir      *logintest.Map
	addr     string
	requests atomic.Int32 // that reached the backend
	conns    atomic.Int32 // that the backend has accepted
}

// echo responds with the request as the backend received it, in headers that begin with Got-.
func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	for _, h := range []http.Header{r.Header, r.Trailer, {"Host": {r.Host}, "Target": {r.RequestURI}}} {
		for name, values := range h {
			w.Header()["Got-"+name] = append(w.Header()["Got-"+name], values...)
		}
	}
	_, _ = w.Write(body)
}

func newSite(t *testing.T, handler http.HandlerFunc, changes ...func(*login.Config)) *site {
	t.Helper()
	s := &site{t: t, dir: new(logintest.Map)}
	be := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		handler(w, r)
	}))
	be.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			s.conns.Add(1)
		}
	}
	be.Start()
	t.Cleanup(be.Close)
	port := be.Listener.Addr().(*net.TCPAddr).Port
	s.dir.Set("user.alice", "be1", mbox.Active)
	s.dir.Set("user.carol", "be1", mbox.Active)
	cfg := logintest.Config(t, backend.HTTP, s.dir, map[mbox.Server]int{"be1": port, "dead": logintest.ClosedPort(t)})
	for _, change := range changes {
		change(&cfg)
	}
	var err error
	cfg.Logger = safety.Logger(t, cfg.Logger)
	if s.Server, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	s.addr = s.listen(nil)
	return s
}

// listen adds a listener and returns its address.
func (s *site) listen(implicit *tls.Config) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln, implicit) }()
	s.t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Shutdown(ctx) // reports the connections that it had to cut
		if err := <-served; err != nil {
			s.t.Error(err)
		}
	})
	return ln.Addr().String()
}

// client is one connection, on which tests write requests as text.
type client struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func (s *site) dial() *client {
	conn, err := net.Dial("tcp", s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	return newClient(s.t, conn)
}

func newClient(t *testing.T, conn net.Conn) *client {
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return &client{conn, t, bufio.NewReader(conn)}
}

func (c *client) write(text string) {
	c.t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.t.Fatal(err)
	}
}

// send writes the head of a request, such as "GET /dav".
func (c *client) send(request string, headers ...string) {
	c.t.Helper()
	c.write(strings.Join(append([]string{request + " HTTP/1.1", "Host: dav.example.org:8443"}, headers...), "\r\n") + "\r\n\r\n")
}

type response struct {
	http.Header
	body string
}

// want reads a response, which must have the given status.
func (c *client) want(status int) response {
	c.t.Helper()
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		c.t.Fatalf("want %d: %v", status, err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status {
		admitted := res.StatusCode/100 == 2 && (status == http.StatusUnauthorized || status == http.StatusForbidden)
		c.t.Fatalf("%sgot %s %q (%v), want %d", safety.If(admitted), res.Status, body, err, status)
	}
	if status == http.StatusServiceUnavailable && res.Header.Get("Retry-After") == "" {
		c.t.Error("503 without Retry-After")
	}
	return response{res.Header, string(body)}
}

func (c *client) ask(status int, request string, headers ...string) response {
	c.t.Helper()
	c.send(request, headers...)
	return c.want(status)
}

func (c *client) wantClosed() {
	c.t.Helper()
	if rest, err := io.ReadAll(c.in); err != nil || len(rest) > 0 {
		c.t.Fatalf("want the connection closed, got %q (%v)", rest, err)
	}
}

// has checks all values of a header.
func (r response) has(t *testing.T, name string, want ...string) {
	t.Helper()
	if got := r.Values(name); len(got) != len(want) || strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("%s%s: got %q, want %q", safety.If(name == "Got-Authorize-As"), name, got, want)
	}
}
