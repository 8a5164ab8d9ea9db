//go:build cyrus

package dav

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/cyrus"
)

// The subtests share one site. Each can run alone; those that stop servers come last.
func TestDAV(t *testing.T) {
	s := newSite(t)
	t.Run("python3-caldav", s.pythonCalDAV)
	t.Run("well-known", s.wellKnown)
	t.Run("vdirsyncer", func(t *testing.T) { s.vdirsyncer(t, s.url, "sync1", "sync2") })
	t.Run("conditional requests", s.conditionalRequests)
	t.Run("users on one connection", s.usersOnOneConnection)
	t.Run("denied user between others", s.deniedUser)
	t.Run("users in parallel", s.usersInParallel)
	t.Run("client headers", s.clientHeaders)
	t.Run("administrator acts as a user", s.authorizeAs)
	t.Run("published calendar", s.publishedCalendar)
	t.Run("other paths", s.otherPaths)
	t.Run("attachment", s.attachment)
	t.Run("share and invite", s.shareAndInvite)
	t.Run("JMAP", s.jmap)
	t.Run("readers", s.readers)
	t.Run("connection reuse", s.connectionReuse)
	t.Run("TLS", func(t *testing.T) { s.vdirsyncer(t, s.tlsURL, "tls1", "tls2") })
	t.Run("wrong proxy password", s.wrongProxyPassword)
	t.Run("sync token after a move", s.syncTokenAfterMove)
	t.Run("writes during moves", s.writesDuringMoves)
	t.Run("backend down", s.backendDown)
	t.Run("coordinators down", s.coordinatorsDown)
}

func (s *site) wellKnown(t *testing.T) {
	c := connect(t, s.url, "")
	for name, want := range map[string]string{"caldav": "/dav/calendars", "carddav": "/dav/addressbooks", "jmap": "/jmap"} {
		if got := c.want(301, "GET", "/.well-known/"+name, "").header.Get("Location"); got != want {
			t.Errorf("%s redirects to %q, want %q", name, got, want)
		}
	}
}

func (s *site) conditionalRequests(t *testing.T) {
	c, path := connect(t, s.url, "u1"), calendar("u1")+"conditional.ics"
	c.want(201, "PUT", path, event("conditional"), calendarType, "If-None-Match: *")
	c.want(412, "PUT", path, event("conditional"), calendarType, "If-None-Match: *")
	etag := direct(t, s.be1, "u1").want(200, "GET", path, "").header.Get("ETag")
	if got := c.want(304, "GET", path, "", "If-None-Match: "+etag).header.Get("ETag"); got != etag {
		t.Errorf("ETag %q, the backend's is %q", got, etag)
	}
	c.want(201, "MKCALENDAR", "/dav/calendars/user/u1/other/", "")
	c.want(201, "MOVE", path, "", "Destination: "+s.url+"/dav/calendars/user/u1/other/moved.ics")
}

func (s *site) usersOnOneConnection(t *testing.T) {
	c := connect(t, s.url, "")
	var got []string
	for _, user := range []client{c.as("u1", password), c, c.as("u1", "wrong"), c.as("u3", password), c.as("nobox", password)} {
		got = append(got, user.principal())
	}
	if want := "u1 401 401 u3 403"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// A refused user resets the login of the backend connection that the next user gets.
func (s *site) deniedUser(t *testing.T) {
	if out, err := s.be1.Exec("cyr_deny", "denied"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c := connect(t, s.url, "")
	var got []string
	for _, user := range []string{"u1", "u2", "denied", "u2", "u1"} {
		got = append(got, c.as(user, password).principal())
	}
	if want := "u1 u2 503 u2 u1"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func (s *site) usersInParallel(t *testing.T) {
	var wg sync.WaitGroup
	for conn := range 8 {
		c := connect(t, s.url, "")
		wg.Go(func() {
			for i := range 50 {
				user := fmt.Sprint("u", 1+(conn+i)%5)
				if got := c.as(user, password).principal(); got != user {
					t.Errorf("%s is served as %s", user, got)
				}
			}
		})
	}
	wg.Wait()
}

func (s *site) clientHeaders(t *testing.T) {
	c := connect(t, s.url, "u1")
	for _, headers := range [][]string{
		{"Authorize-As: u3"}, {"Authorize-As: u2"}, {"Authorize-As:"}, {"Connection: Authorize-As"},
		{"Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk"},
		nil, // an upgrade would break the request after it
	} {
		if got := c.principal(headers...); got != "u1" {
			t.Errorf("with %q u1 is served as %s", headers, got)
		}
	}
}

func (s *site) authorizeAs(t *testing.T) {
	c := connect(t, s.url, "cyrus")
	for _, user := range []string{"u1", "u3"} {
		if got := c.principal("Authorize-As: " + user); got != user {
			t.Errorf("asked for %s, served as %s", user, got)
		}
	}
}

func (s *site) publishedCalendar(t *testing.T) {
	const public = "/dav/calendars/user/u1/public/"
	owner := connect(t, s.url, "u1")
	owner.want(201, "MKCALENDAR", public, "")
	owner.want(201, "PUT", public+"party.ics", event("party"), calendarType)
	secret := owner.put("secret")
	s.admin(t, s.be1, "SETACL user.u1.#calendars.public anyone lr")
	connect(t, s.url, "").want(401, "GET", public, "") // off by default
	open := "http://" + s.cluster.Env("F2_DAV")
	connect(t, open, "u1").want(200, "GET", secret, "") // leaves a backend connection logged in
	anonymous := connect(t, open, "")
	if got := anonymous.want(200, "GET", public, "").body; !strings.Contains(got, "party") {
		t.Errorf("the published calendar is %q", got)
	}
	anonymous.want(401, "GET", secret, "")
	anonymous.want(401, "DELETE", public+"party.ics", "")
}

func (s *site) otherPaths(t *testing.T) {
	c := connect(t, s.url, "u1")
	for path, status := range map[string]int{"/dblookup/blocked": 404, "/admin/blocked": 404, "/dav/../blocked": 400, "/dav/%2e%2e/blocked": 400} {
		c.want(status, "GET", path, "")
	}
	// On a used connection, Cyrus takes the body of a request with an unknown method or an invalid URL for a request.
	const body = "GET /dav/blocked HTTP/1.1\r\nHost: rig.test\r\n\r\n"
	c.principal()
	c.want(501, "BREW", "/dav/", body)
	c.want(501, "POST", "/dav/", body, "X-HTTP-Method-Override: BREW")
	c.want(400, "PUT", "/dav/?%zz", body)
	c.want(404, "GET", calendar("u1")+"sentinel.ics", "")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := s.be1.WaitLog(ctx, "sentinel.ics"); err != nil {
		t.Fatal(err)
	}
	for _, line := range s.be1.Log() {
		if strings.Contains(line, "/blocked") {
			t.Errorf("the backend got the request: %s", line)
		}
	}
}

func (s *site) attachment(t *testing.T) {
	c := connect(t, s.url, "u1")
	path := c.put("attachment")
	c.want(204, "POST", path+"?action=attachment-add", "the agenda", "Content-Type: text/plain",
		"Content-Disposition: attachment; filename=agenda.txt", "Forwarded: proto=https;host=other.example.org")
	res := c.want(200, "GET", path, "")
	_, rest, found := strings.Cut(strings.ReplaceAll(res.body, "\r\n ", ""), ":"+s.url)
	if !found {
		t.Fatalf("the event has no URL at %s:\n%s", s.url, res.body)
	}
	url, _, _ := strings.Cut(rest, "\r\n")
	if got := c.want(200, "GET", url, "").body; got != "the agenda" {
		t.Errorf("the attachment is %q", got)
	}
	if got := res.header.Values("Alt-Svc"); len(got) > 0 {
		t.Errorf("Alt-Svc: %q", got)
	}
}

func (s *site) shareAndInvite(t *testing.T) {
	owner, guest := connect(t, s.url, "u1"), connect(t, s.url, "u2")
	owner.put("shared")
	const shared = "/dav/calendars/user/u2/u1.Default/shared.ics"
	guest.want(403, "GET", shared, "")
	owner.want(204, "POST", calendar("u1"), `<share-resource xmlns="DAV:"><sharee><href>mailto:u2@rig.test</href>
		<share-access><read/></share-access></sharee></share-resource>`, "Content-Type: application/davsharing+xml")
	guest.want(200, "GET", shared, "")

	owner.put("meeting", "ORGANIZER:mailto:u1@rig.test", "ATTENDEE;PARTSTAT=NEEDS-ACTION;RSVP=TRUE:mailto:u2@rig.test")
	if n := guest.count("/dav/calendars/user/u2/Inbox/", ".ics"); n != 1 {
		t.Errorf("u2 has %d invitations, want 1", n)
	}
}

func (s *site) connectionReuse(t *testing.T) {
	c := connect(t, s.url, "u1")
	for range 100 {
		if got := c.principal("Connection: close"); got != "u1" {
			t.Fatalf("u1 is served as %s", got)
		}
	}
	out := run(t, "", "ss", "-Htn", "state", "established", "src", s.be1.Addr(cyrus.HTTPPort))
	if n := strings.Count(out, "\n"); n < 1 || n > 16 {
		t.Errorf("the backend has %d connections, want 1 to 16", n)
	}
}

func (s *site) wrongProxyPassword(t *testing.T) {
	for _, user := range []string{"u1", "u3", "u1"} {
		connect(t, "http://"+s.cluster.Env("F3_DAV"), user).want(503, "PROPFIND", "/dav/", "")
	}
	if !strings.Contains(s.cluster.Logs(100), "httpd responds 401") {
		t.Error("the log does not name the cause")
	}
}

var syncToken = regexp.MustCompile(`sync-token>([^<]+)<`)

func (s *site) syncTokenAfterMove(t *testing.T) {
	c := connect(t, s.url, "mover")
	changes := func(token string) string {
		return c.want(207, "REPORT", calendar("mover"), `<sync-collection xmlns="DAV:"><sync-token>`+token+
			`</sync-token><sync-level>1</sync-level><prop><getetag/></prop></sync-collection>`, xmlType).body
	}
	for i := range 10 {
		c.put(fmt.Sprint("before", i))
	}
	token := syncToken.FindStringSubmatch(changes(""))
	if token == nil {
		t.Fatal("no sync token")
	}
	s.admin(t, s.be1, "XFER user.mover "+s.be2.Server)
	s.cluster.AwaitEqual(t)
	if got, there := c.count(calendar("mover"), ".ics"), direct(t, s.be2, "mover").count(calendar("mover"), ".ics"); got != 10 || there != 10 {
		t.Errorf("%d events through the frontend and %d on the new backend, want 10", got, there)
	}
	c.put("after")
	if got := changes(token[1]); strings.Count(got, ".ics</") != 1 || !strings.Contains(got, "after.ics") {
		t.Errorf("the old token should give only the new event:\n%s", got)
	}
}

func (s *site) writesDuringMoves(t *testing.T) {
	reader := connect(t, s.url, "writer")
	reader.put("first")
	var (
		wg      sync.WaitGroup
		stored  [2][]string
		written atomic.Int32
	)
	ctx, stop := context.WithCancel(t.Context())
	defer wg.Wait()
	defer stop()
	for w := range stored {
		c := connect(t, s.url, "writer")
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				uid := fmt.Sprintf("w%d-%d", w, i)
				switch res := c.do("PUT", calendar("writer")+uid+".ics", event(uid), calendarType); res.status {
				case 201:
					stored[w] = append(stored[w], uid)
					written.Add(1)
				case 503:
				default:
					t.Errorf("PUT %s: got %d, want 201 or 503\n%s", uid, res.status, res.body)
				}
			}
		})
	}
	awaitWrites := func() {
		want := written.Load() + 10
		eventually(t, "10 more events are stored", func() bool { return written.Load() >= want })
	}
	from, to := s.be1, s.be2
	for range 3 {
		awaitWrites()
		s.admin(t, from, "XFER user.writer "+to.Server)
		from, to = to, from
	}
	awaitWrites()
	stop()
	wg.Wait()
	for _, uid := range append(stored[0], stored[1]...) {
		reader.want(200, "GET", calendar("writer")+uid+".ics", "")
	}
	t.Logf("%d events acknowledged", written.Load())
}

func (s *site) backendDown(t *testing.T) {
	c := connect(t, s.url, "u3")
	c.want(207, "PROPFIND", calendar("u3"), "", "Depth: 0")
	s.be2.Kill()
	for range 5 {
		c.want(503, "PROPFIND", calendar("u3"), "", "Depth: 0")
	}
	c.as("u1", password).want(207, "PROPFIND", calendar("u1"), "", "Depth: 0")
	if err := s.be2.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "u3 is served again", func() bool { return c.principal() == "u3" })
}

func (s *site) coordinatorsDown(t *testing.T) {
	clients := []client{connect(t, s.url, "u1"), connect(t, s.url, "u3")}
	for _, c := range clients {
		c.put("before-outage") // a user's first request creates mailboxes, which needs the coordinators
	}
	for _, id := range s.cluster.Coordinators() {
		if err := s.cluster.Kill(id); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 20 {
		c := clients[i%2]
		c.want(200, "GET", c.put(fmt.Sprint("outage", i)), "")
	}
}
