package http

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/proxy/login"
	"murder/proxy/login/logintest"
	"murder/test/kit/safety"
)

// A backend runs a request without credentials as the previous user of the connection.
func TestUsersShareAConnectionButNotAnIdentity(t *testing.T) {
	s := newSite(t, echo)
	c := s.dial()
	for _, u := range []struct{ header, name string }{{alice, "alice"}, {carol, "carol"}, {alice, "alice"}} {
		got := c.ask(200, "PROPFIND /dav/", u.header)
		got.has(t, "Got-Authorize-As", u.name)
		c.ask(401, "PROPFIND /dav/")
		c.ask(401, "PROPFIND /dav/", "Authorization: "+basic(u.name, "wrong"))
	}
	if requests, conns := s.requests.Load(), s.conns.Load(); requests != 3 || conns != 1 {
		t.Errorf("%sthe backend got %d requests on %d connections, want 3 on 1", safety.If(requests > 3), requests, conns)
	}
}

// Without Authorize-As a request would run as the proxy identity.
func TestClientCannotChooseItsIdentity(t *testing.T) {
	c := newSite(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close") // so that each request needs the password
		echo(w, r)
	}).dial()
	for _, header := range []string{"Authorize-As: carol", "authorize-as:", "Connection: Authorize-As, Authorization, Forwarded", carol} {
		got := c.ask(200, "GET /dav/", alice, header)
		got.has(t, "Got-Authorize-As", "alice")
		got.has(t, "Got-Authorization", basic("murder", "labpass"))
	}
	c.send("PUT /dav/x", alice, "Transfer-Encoding: chunked", "Trailer: Authorize-As")
	c.write("1\r\nx\r\n0\r\nAuthorize-As: carol\r\n\r\n")
	c.want(200).has(t, "Got-Authorize-As", "alice")
}

func TestPaths(t *testing.T) {
	s := newSite(t, echo)
	c := s.dial()
	for request, status := range map[string]int{
		"GET /dblookup/email": 404, "GET /%64blookup/email": 404, "GET //dblookup/email": 404, "GET http://x/dblookup/email": 404,
		"GET /admin": 404, "GET /": 404, "POST /": 404, "GET /davx": 404, "GET /DAV/": 404, "GET /.well-known/ischedule": 404,
		"GET /dav/../dblookup": 400, "GET /dav/%2e%2E/dblookup": 400, "GET /dav%2f..%2fdblookup": 400, "GET /jmap/..": 400, "GET /dav/%00": 400,
	} {
		c.ask(status, request, alice)
	}
	for name, target := range map[string]string{"caldav": "/dav/calendars", "carddav/": "/dav/addressbooks", "jmap": "/jmap",
		"caldav/user/h%20go/": "/dav/calendars/user/h%20go/"} {
		c.ask(301, "PROPFIND /.well-known/"+name).has(t, "Location", target)
	}
	if n := s.requests.Load(); n != 0 {
		t.Errorf("%d requests reached the backend", n)
	}
	for _, target := range []string{"/", "/dav", "/jmap/", "/dav//a..b/%2f%40@%7bx%7D.ics", "/dav/c?a=1;b=%2f"} {
		c.ask(200, "PROPFIND "+target, alice).has(t, "Got-Target", target)
	}
	c.ask(200, "GET http://other.example.org/dav/a%2Fb", alice).has(t, "Got-Target", "/dav/a%2Fb")
}

func TestOnlyWebSocketUpgradesArePassedOn(t *testing.T) {
	c := newSite(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			echo(w, r)
			return
		}
		conn, in, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		line, _ := in.ReadString('\n')
		_, _ = io.WriteString(conn, line)
	}).dial()
	got := c.ask(200, "GET /jmap/", alice, "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk")
	got.has(t, "Got-Connection")
	got.has(t, "Got-Http2-Settings")
	c.ask(200, "GET /jmap/", alice, "Connection: Upgrade", "Upgrade: websocket, h2c")
	c.ask(200, "GET /dav/", alice, "Connection: Upgrade", "Upgrade: websocket")
	c.ask(101, "GET /jmap/ws/", alice, "Connection: Upgrade", "Upgrade: WebSocket")
	c.write("frame\n")
	if line, err := c.in.ReadString('\n'); line != "frame\n" {
		t.Errorf("got %q (%v) through the tunnel", line, err)
	}
}

func TestResponsesDoNotDescribeTheBackend(t *testing.T) {
	got := newSite(t, func(w http.ResponseWriter, _ *http.Request) {
		for _, name := range []string{"Alt-Svc", "Strict-Transport-Security", "WWW-Authenticate", "ETag"} {
			w.Header().Set(name, "be1")
		}
	}).dial().ask(200, "GET /dav/", alice)
	got.has(t, "Alt-Svc")
	got.has(t, "Strict-Transport-Security")
	got.has(t, "WWW-Authenticate")
	got.has(t, "ETag", "be1")
}

// Cyrus builds the URLs of attachments from Forwarded, and stores them in the event.
func TestForwarded(t *testing.T) {
	s := newSite(t, echo)
	c := s.dial()
	got := c.ask(200, "GET /dav/", alice, "Forwarded: proto=https;host=other.example.org")
	got.has(t, "Got-Forwarded", "proto=http;host=dav.example.org:8443;for=127.0.0.1")
	got.has(t, "Got-Host", "dav.example.org:8443")
	c.write("GET /dav/ HTTP/1.0\r\n" + alice + "\r\n\r\n")
	c.want(200).has(t, "Got-Host", s.addr)
	for _, host := range []string{"a;proto=ftp", "a,b", `"a"`} {
		c := s.dial()
		c.write("GET /dav/ HTTP/1.1\r\nHost: " + host + "\r\n" + alice + "\r\n\r\n")
		c.want(400)
	}
	conn, err := tls.Dial("tcp", s.listen(logintest.TLS(t)), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	newClient(t, conn).ask(200, "GET /dav/", alice).has(t, "Got-Forwarded", "proto=https;host=dav.example.org:8443;for=127.0.0.1")
}

// proxyHeader makes a loopback connection count as one from another host, at a site that is behindProxy.
const proxyHeader = "PROXY TCP4 192.0.2.7 192.0.2.1 1234 80\r\n"

func behindProxy(cfg *login.Config) {
	cfg.Proxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
}

func TestClearTextFromAnotherHostIsRefused(t *testing.T) {
	s := newSite(t, echo, behindProxy)
	c := s.dial()
	c.write(proxyHeader)
	c.ask(403, "GET /dav/").has(t, "WWW-Authenticate")
	c.ask(403, "GET /dav/", alice)
	if got := s.Sessions(); len(got) != 1 || got[0].Peer != "192.0.2.7:1234" {
		t.Errorf("sessions: %+v", got)
	}
}

func TestLookups(t *testing.T) {
	s := newSite(t, echo)
	c := s.dial()
	c.ask(403, "GET /dav/", "Authorization: "+basic("cyrus", "labpass"))
	s.dir.SetLater("user.cyrus", "be1", mbox.Active) // created through another node
	c.ask(200, "GET /dav/", "Authorization: "+basic("cyrus", "labpass"))

	s.dir.Set("user.carol", "dead", mbox.Active)
	c.ask(503, "GET /dav/", carol)
	s.dir.Set("user.carol", "be1", mbox.Reserved)
	c.ask(503, "GET /dav/", carol)
	s.dir.Set("user.carol", "be1", mbox.Active)
	s.dir.SetMissing("user.carol")
	c.ask(503, "GET /dav/", carol)

	s.dir.Set("user.carol", "be1", mbox.Absent)
	s.dir.Break(true, false) // no coordinator responds
	c.ask(503, "GET /dav/", carol)
	c.ask(200, "GET /dav/", alice)
	s.dir.Break(true, true)
	c.ask(503, "GET /dav/", alice)
}

func withSettings(change func(*backend.Settings)) func(*login.Config) {
	return func(cfg *login.Config) {
		set := cfg.Backends.Settings("be1")
		change(&set)
		cfg.Backends = backend.New(backend.Config{Servers: map[mbox.Server]backend.Settings{"be1": set}})
	}
}

func TestBackendSettingsThatForbidARequest(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*backend.Settings)
		status int
	}{
		"the user is the proxy identity": {func(s *backend.Settings) { s.Authname = "Alice" }, 403},
		"no password":                    {func(s *backend.Settings) { s.Password = "" }, 503},
		"PLAIN is not allowed":           {func(s *backend.Settings) { s.Mechs = []string{"SCRAM-SHA-256"} }, 503},
		"starttls means HTTPS":           {func(s *backend.Settings) { s.TLS = backend.StartTLS }, 503},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, echo, withSettings(c.change))
			s.dial().ask(c.status, "GET /dav/", alice)
			if s.requests.Load() != 0 {
				t.Error("the request reached the backend")
			}
		})
	}
}

func TestBackendFailures(t *testing.T) {
	var s *site
	s = newSite(t, func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		switch query.Get("moved") {
		case "unseen":
			s.dir.SetLater("user.alice", "dead", mbox.Active)
		case "seen":
			s.dir.Set("user.alice", "dead", mbox.Active)
		}
		w.Header().Set("Location", "https://"+r.Host+"/dav/?"+r.URL.RawQuery)
		status, _ := strconv.Atoi(query.Get("status"))
		w.WriteHeader(status)
	})
	c := s.dial()
	for target, status := range map[string]int{
		"/dav/?status=401": 503, "/dav/?status=426": 503, "/dav/?status=301": 503, "/dav/other?status=301": 301,
		"/dav/?status=500": 500, "/dav/?status=503": 503, "/dav/?status=404": 404, "/dav/?status=404&moved=seen": 503,
	} {
		s.dir.Set("user.alice", "be1", mbox.Active)
		c.ask(status, "GET "+target, alice).has(t, "WWW-Authenticate")
	}
	s.dir.Set("user.alice", "be1", mbox.Active)
	c.ask(503, "GET /dav/?status=500&moved=unseen", alice)
	if states := s.cfg.Backends.State("be1"); len(states) != 1 || states[0].Service != backend.HTTP || states[0].Refused == "" {
		t.Errorf("only httpd should be reported, as refusing our identity: %+v", states)
	}
}

func TestWriteIsNotRepeated(t *testing.T) {
	s := newSite(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			panic(http.ErrAbortHandler)
		}
	})
	c := s.dial()
	c.ask(200, "GET /dav/", alice) // the transport retries only on a reused connection
	c.ask(503, "DELETE /dav/x", alice, "Idempotency-Key: 1", "X-Idempotency-Key: 1")
	if n := s.requests.Load(); n != 2 {
		t.Errorf("%sthe backend got %d requests, want 2", safety.If(n > 2), n)
	}
}

// Each side receives the first part of a body before the other has sent the rest.
func TestBodiesStream(t *testing.T) {
	uploading, downloading := make(chan struct{}), make(chan struct{})
	c := newSite(t, func(w http.ResponseWriter, r *http.Request) {
		first := make([]byte, 3)
		_, _ = io.ReadFull(r.Body, first)
		close(uploading)
		rest, _ := io.ReadAll(r.Body)
		_, _ = w.Write(first)
		w.(http.Flusher).Flush()
		<-downloading
		_, _ = w.Write(rest)
	}).dial()
	c.ask(100, "POST /jmap/upload/", alice, "Transfer-Encoding: chunked", "Expect: 100-continue")
	c.write("3\r\none\r\n")
	<-uploading
	c.write("3\r\ntwo\r\n0\r\n\r\n")
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	first := make([]byte, 3)
	_, err = io.ReadFull(res.Body, first)
	close(downloading)
	if rest, _ := io.ReadAll(res.Body); err != nil || string(first)+string(rest) != "onetwo" {
		t.Errorf("got %q and %q (%v)", first, rest, err)
	}
}

func TestStalls(t *testing.T) {
	s := newSite(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}, func(cfg *login.Config) { cfg.Limits.Idle = 200 * time.Millisecond })
	s.dial().ask(503, "GET /dav/", alice)
	for _, credentials := range []string{alice, "X-None: 1"} {
		c := s.dial()
		c.send("PUT /dav/x", credentials, "Content-Length: 10")
		if _, err := io.ReadAll(c); err != nil {
			t.Errorf("a stalled upload keeps its connection: %v", err)
		}
	}
}
