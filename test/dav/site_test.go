//go:build cyrus

package dav

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	password = "labpass"
	python   = "/usr/bin/python3" // Debian's modules are for this one, whatever is first in PATH
)

// homes lists the users of each backend. The user nobox has a password and no INBOX.
var homes = map[string][]string{
	"be1": {"u1", "u2", "new1", "new3", "new5", "sync1", "tls1", "mover", "writer", "denied"},
	"be2": {"u3", "u4", "u5", "new2", "new4", "sync2", "tls2"},
}

// site is two backends and three frontends: f1 without TLS, f2 with TLS on both sides, and f3 like f2 but with a wrong
// proxy password.
type site struct {
	cluster  *harness.Cluster
	rig      *cyrus.Rig
	be1, be2 *cyrus.Node
	url      string // of f1
	tlsURL   string // of f2
}

func newSite(t *testing.T) *site {
	cyrus.Require(t, "vdirsyncer", "ss", python)
	if !cyrus.HasHTTP() || exec.Command(python, "-c", "import caldav").Run() != nil {
		cyrus.Lacking(t, "cyrus-caldav and python3-caldav")
	}
	n, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	certs := cyrus.Issue(t, "*.rig.test", "unused")
	o := cyrus.Options{Net: n, HTTP: true, LeastRights: true, Users: append(append([]string{"nobox"}, homes["be1"]...), homes["be2"]...), Conf: map[string][]string{"": {
		"tls_server_cert: " + certs.File("server.pem"), "tls_server_key: " + certs.File("server.key"), "calendar_user_address_set: rig.test",
	}}}
	args, err := cyrus.ClusterArgs(o)
	if err != nil {
		t.Fatal(err)
	}
	secure := n.Host(22) + ":8443"
	args = append(args, "--set", fmt.Sprintf("f2/http.listen_tls=[%q]", secure), "--set", "f3/backends.default.password=wrong",
		"--set", "f2/http.anonymous=true")
	for _, f := range []string{"f2", "f3"} {
		for _, key := range []string{"tls=starttls", "verify=ca", "ca_file=" + certs.File("ca.pem")} {
			args = append(args, "--set", f+"/backends.default."+key)
		}
	}
	s := &site{cluster: harness.Start(t, harness.Options{Net: n, Frontends: 3, Args: args}), tlsURL: "https://" + secure}
	s.url = "http://" + s.cluster.Env("F1_DAV")

	o.Hosts = map[string][]string{}
	for _, id := range s.cluster.Coordinators() {
		host, port, _ := net.SplitHostPort(s.cluster.Addr(id, "mupdate"))
		o.Hosts["mupdate.rig.test"], o.Mupdate = append(o.Hosts["mupdate.rig.test"], host), "mupdate.rig.test:"+port
	}
	s.rig = cyrus.Start(t, o)
	s.be1, s.be2 = s.rig.Node("be1"), s.rig.Node("be2")
	for name, users := range homes {
		for _, user := range users {
			s.admin(t, s.rig.Node(name), "CREATE user."+user)
		}
	}
	return s
}

// admin runs an IMAP command on a backend.
func (s *site) admin(t *testing.T, n *cyrus.Node, command string) {
	t.Helper()
	c, err := n.IMAP(s.rig.Admin())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.OK("%s", command); err != nil {
		t.Fatalf("%s: %s: %v", n.Name, command, err)
	}
}

// client sends requests on one connection at a time, and follows no redirect.
type client struct {
	t         *testing.T
	url       string
	user      string // "" sends no credentials
	password  string
	transport *http.Transport
}

func connect(t *testing.T, url, user string) client {
	transport := &http.Transport{MaxConnsPerHost: 1}
	t.Cleanup(transport.CloseIdleConnections)
	return client{t, url, user, password, transport}
}

// direct bypasses the frontend.
func direct(t *testing.T, n *cyrus.Node, user string) client {
	return connect(t, "http://"+n.Addr(cyrus.HTTPPort), user)
}

// as is another user on the same connection.
func (c client) as(user, password string) client {
	c.user, c.password = user, password
	return c
}

type response struct {
	status int // 0 if there was no response; body then has the error
	header http.Header
	body   string
}

// do sends a request. Headers are written "Name: value".
func (c client) do(method, path, body string, headers ...string) response {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.url+path, strings.NewReader(body))
	if err != nil {
		return response{body: err.Error()}
	}
	if c.user != "" {
		req.SetBasicAuth(c.user, c.password)
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ":")
		if req.Header.Add(name, strings.TrimSpace(value)); name == "Transfer-Encoding" {
			req.ContentLength = -1
		}
	}
	res, err := c.transport.RoundTrip(req)
	if err != nil {
		return response{body: err.Error()}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{res.StatusCode, res.Header, string(text)}
}

// want is do for a request that must get the given status.
func (c client) want(status int, method, path, body string, headers ...string) response {
	c.t.Helper()
	res := c.do(method, path, body, headers...)
	if res.status != status {
		c.t.Fatalf("%s %s as %q: got %d, want %d\n%s", method, path, c.user, res.status, status, res.body)
	}
	if status == http.StatusServiceUnavailable && res.header.Get("Retry-After") == "" {
		c.t.Errorf("%s %s: 503 without Retry-After", method, path)
	}
	return res
}

const (
	xmlType      = "Content-Type: application/xml"
	calendarType = "Content-Type: text/calendar"
)

var principalHref = regexp.MustCompile(`/dav/principals/user/([^/<]+)`)

// principal returns as whom the backend runs a request, or the status if it is refused.
func (c client) principal(headers ...string) string {
	res := c.do("PROPFIND", "/dav/", `<propfind xmlns="DAV:"><prop><current-user-principal/></prop></propfind>`, append(headers, "Depth: 0", xmlType)...)
	if m := principalHref.FindStringSubmatch(res.body); m != nil && res.status == http.StatusMultiStatus {
		return m[1]
	}
	return fmt.Sprint(res.status)
}

// count returns how many resources with this suffix a collection has.
func (c client) count(collection, suffix string) int {
	c.t.Helper()
	res := c.want(207, "PROPFIND", collection, `<propfind xmlns="DAV:"><prop><getetag/></prop></propfind>`, "Depth: 1", xmlType)
	return strings.Count(res.body, suffix+"</")
}

func calendar(user string) string { return "/dav/calendars/user/" + user + "/Default/" }

func event(uid string, more ...string) string {
	lines := []string{"BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:-//murder//test//EN", "BEGIN:VEVENT", "UID:" + uid,
		"DTSTAMP:20240101T090000Z", "DTSTART:20400101T100000Z", "DTEND:20400101T110000Z", "SUMMARY:" + uid}
	return strings.Join(append(append(lines, more...), "END:VEVENT", "END:VCALENDAR", ""), "\r\n")
}

// put stores a new event in the user's default calendar, and returns its path.
func (c client) put(uid string, more ...string) string {
	c.t.Helper()
	path := calendar(c.user) + uid + ".ics"
	c.want(201, "PUT", path, event(uid, more...), calendarType)
	return path
}

// run executes a program that must succeed, and returns its output.
func run(t *testing.T, input, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
	return string(out)
}

// eventually polls for something that nothing announces.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick, deadline := time.Tick(100*time.Millisecond), time.After(30*time.Second)
	for !holds() {
		select {
		case <-tick:
		case <-deadline:
			t.Fatalf("not within 30 s: %s", what)
		}
	}
}
