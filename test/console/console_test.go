package console

import (
	"crypto/tls"
	"html"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

func TestMain(m *testing.M) { harness.Main(m) }

const password = "labpass"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func link(t *testing.T, c *harness.Cluster, node string) string {
	t.Helper()
	var link admin.ConsoleLink
	check(t, c.MurderctlJSON(t.Context(), node, &link, "console"))
	return link.URL
}

// visitor is a browser without a renderer.
type visitor struct {
	t            *testing.T
	base, cookie string
	tls          *tls.Config
}

func logIn(t *testing.T, c *harness.Cluster, node string, form url.Values) *visitor {
	t.Helper()
	if form == nil {
		_, token, _ := strings.Cut(link(t, c, node), "token=")
		form = url.Values{"token": {token}}
	}
	v := &visitor{t: t, base: "http://" + c.Addr(node, "console")}
	v.do("/login", form, "")
	return v
}

// do sends a GET request, or a POST request if there is a form, and returns the status and the HTML.
func (v *visitor) do(path string, form url.Values, host string) (int, string) {
	v.t.Helper()
	r, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, v.base+path, strings.NewReader(form.Encode()))
	check(v.t, err)
	if form != nil {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	if r.Header.Set("Cookie", v.cookie); host != "" {
		r.Host = host
	}
	r.Close = true
	resp, err := (&http.Transport{TLSClientConfig: v.tls}).RoundTrip(r)
	check(v.t, err)
	defer resp.Body.Close()
	if cookie, _, ok := strings.Cut(resp.Header.Get("Set-Cookie"), ";"); ok {
		v.cookie = cookie
	}
	body, err := io.ReadAll(resp.Body)
	check(v.t, err)
	return resp.StatusCode, string(body)
}

var tags = regexp.MustCompile(`<[^>]*>`)

// await reloads a page until its text has all parts.
func (v *visitor) await(path string, parts ...string) {
	v.t.Helper()
	eventually(v.t, func() string {
		_, page := v.do(path, nil, "")
		return lacks(html.UnescapeString(tags.ReplaceAllString(page, "")), parts...)
	})
}

func lacks(text string, parts ...string) string {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return part + " is absent from:\n" + text
		}
	}
	return ""
}

// eventually waits until there is no complaint.
func eventually(t *testing.T, complaint func() string) {
	t.Helper()
	within(t, time.Minute, complaint)
}

func within(t *testing.T, limit time.Duration, complaint func() string) {
	t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) {
		text := complaint()
		if text == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(text)
		}
	}
}

// createUsers creates inboxes as an administrator, who stays logged in.
func createUsers(t *testing.T, c *harness.Cluster, names ...string) {
	t.Helper()
	conn, err := imapline.Login(c.Addr("f1", "imap"), "cyrus", password)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	for _, name := range names {
		eventually(t, func() string { // until the frontend has reached the backends
			if _, err := conn.OK("CREATE %s", imapline.Quote("user."+name)); err != nil {
				return err.Error()
			}
			return ""
		})
	}
}

func TestConsoleOfRunningNodes(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Coordinators: 1, Frontends: 2, Args: []string{"--set", "console.actions=true"}})
	createUsers(t, c, "u1", "u2")
	check(t, c.AwaitBackends(t.Context())) // f2 too
	client, err := imapline.Login(c.Addr("f2", "imap"), "u1", password)
	check(t, err)
	defer client.Close()
	c1, f1 := logIn(t, c, "c1", nil), logIn(t, c, "f1", url.Values{"user": {"cyrus"}, "password": {password}})

	if code, _ := logIn(t, c, "f1", url.Values{"user": {"u1"}, "password": {password}}).do("/", nil, ""); code != http.StatusUnauthorized {
		t.Errorf("an ordinary user gets status %d", code)
	}
	api := &visitor{t: t, base: "http://" + c.Addr("c1", "http")}
	for _, r := range []struct {
		v          *visitor
		path, host string
		want       int
	}{{c1, "/", "other.example", 421}, {api, "/v1/mailboxes", "other.example", 421}, {api, "/v1/mailboxes", "localhost", 200}, {api, "/metrics", "other.example", 200}} {
		if code, _ := r.v.do(r.path, nil, r.host); code != r.want {
			t.Errorf("%s for host %s: status %d, want %d", r.path, r.host, code, r.want)
		}
	}

	// A frontend lists and disconnects the sessions of another.
	f1.await("/sessions?user=u1", "1 session of 1 user.")
	_, page := f1.do("/sessions?user=u1", nil, "")
	id := regexp.MustCompile(`name="id" value="([^"]+)"`).FindStringSubmatch(page)[1]
	if code, page := f1.do("/sessions/end", url.Values{"id": {id}}, ""); code != http.StatusSeeOther {
		t.Fatalf("status %d: %s", code, page)
	}
	f1.await("/sessions?user=u1", "0 sessions")
	c1.await("/events?kind=admin", "u1 was disconnected (imap session "+id+")cyrusconsole from 127.")
	log, err := os.ReadFile(filepath.Join(c.Dir, "f2.log"))
	if check(t, err); !regexp.MustCompile(`conn=` + id + ` user=u1 by=cyrus`).Match(log) {
		t.Errorf("the log does not say who disconnected the session:\n%s", log)
	}

	if code, page := c1.do("/node", url.Values{"do": {"drain"}, "id": {"c1"}}, ""); code != http.StatusConflict || !strings.Contains(page, "c1") {
		t.Errorf("draining the only coordinator: status %d: %s", code, page)
	}
	c1.do("/node", url.Values{"do": {"drain"}, "id": {"f2"}}, "")
	f1.await("/events", "f2 was drained")

	for _, command := range [][]string{{"events", "--kind", "admin"}, {"mailbox", "search", "1"}} {
		out, err := c.Murderctl(t.Context(), "f1", command...)
		if check(t, err); !strings.Contains(string(out), "u1") {
			t.Errorf("murderctl %s: %s", command, out)
		}
	}

	// Without a majority, a link still works.
	check(t, c.Kill("c1"))
	f1 = logIn(t, c, "f1", nil)
	f1.await("/sessions", "1 session of 1 user.", "This shows f1 only")
	f1.await("/", "The cluster has lost its quorum.", "murderd recover")
}

// One node is no member and has a console. The other has a configuration from before the console, and its port is taken.
func TestNodesOnTheirOwn(t *testing.T) {
	t.Parallel()
	if taken, err := net.Listen("tcp", "127.0.0.1:7405"); err == nil { // otherwise another test's node has it
		defer taken.Close()
	}
	n, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { n.Release() })
	c := harness.Start(t, harness.Options{Net: n, Coordinators: 1, Args: []string{"--demo-backends", "0"}})
	check(t, c.Join(t.Context(), "old", "coordinator", n.Host(2), "[mupdate]\nlisten = []\n"))

	check(t, c.Stop("f1"))
	check(t, os.RemoveAll(filepath.Join(c.Dir, "f1", "data")))
	check(t, c.Launch("f1"))
	eventually(t, func() string {
		if _, err := c.Murderctl(t.Context(), "f1", "console"); err != nil {
			return err.Error()
		}
		return ""
	})
	logIn(t, c, "f1", nil).await("/", "f1 is not a member of a cluster yet.", "murderctl cluster join TOKEN")
}
