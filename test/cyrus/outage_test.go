//go:build cyrus

package cyrus

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/harness"
)

// verdict is what every surface must say about be2. The zero value is a backend that works.
type verdict struct{ state, listed, what, cause, impact string }

// onCall reads everything that the person on call can see of a site.
type onCall struct {
	*murder
	t      *testing.T
	be2    *Node
	cookie string
	events int // about be2, so far
}

// TestOutagesOnEverySurface is a table of outage by surface, on a site with at most one client.
func TestOutagesOnEverySurface(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 2, "--frontends", "2", "--set", "imap.warm_for=1ms")
	m.down = true
	be1, be2 := m.Node("be1"), m.Node("be2")
	ok(t, signOn(t, be1, m.Admin()), "CREATE user.u1")
	root := signOn(t, be2, m.Admin())
	for _, name := range []string{"user.u2", "user.u2.Sent", "user.u2.Sent.old", "user.u3", "news"} {
		ok(t, root, "CREATE %s", name)
	}
	root.Close()
	o := &onCall{murder: m, t: t, be2: be2}
	o.logIn()
	awaitFirstChecks(t, be1)
	eventually(t, func() error { return errors.Join(o.metrics(verdict{}), o.doctor(verdict{}), o.list(verdict{})) })
	eventually(t, func() error { // the start of the site has its own events
		events := o.backendEvents()
		if o.events = len(events); len(events) > 0 && (events[0].Bad || time.Since(events[0].At) < 2*time.Second) {
			return fmt.Errorf("not settled: %+v", events)
		}
		return o.metrics(verdict{})
	})

	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	namespace := func(value string, apply func() error) func() {
		return func() { setOptions(t, be2, "unixhierarchysep: "+value); must(apply()) }
	}
	services := func(old, new string) func() {
		return func() {
			editFile(t, filepath.Join(be2.dir, "cyrus.conf"), func(s string) string { return regexp.MustCompile(`(?m)^ *`+old+` `).ReplaceAllString(s, new+" ") })
			must(be2.Reload())
		}
	}
	const all = "2 users cannot read mail, and their new mail is deferred."
	bothDown := "imap down on all frontends, lmtp down on all frontends"
	mismatch := verdict{"misconfigured", "imap misconfigured on all frontends", "is misconfigured",
		"the backend and the frontends differ in unixhierarchysep, so its mailboxes cannot be opened", "2 users cannot read mail."}
	shutdown := filepath.Join(be2.dir, "conf/msg/shutdown")
	stranger := Issue(t, "backend.rig.test", "nobody")
	conf, err := os.ReadFile(filepath.Join(be2.dir, "imapd.conf"))
	must(err)
	certificate := func(lines ...string) func() {
		return func() { setOptions(t, be2, lines...); must(be2.Reload()) }
	}
	readMail := func() {
		eventually(t, func() error { // a reload takes a moment
			c, err := net.Dial("tcp", m.cluster.Addr("f1", "imap"))
			must(err)
			defer c.Close()
			c.SetDeadline(time.Now().Add(time.Second))
			fmt.Fprintf(c, "a LOGIN u2 %s\r\nb EXAMINE INBOX\r\nc LOGOUT\r\n", m.Password())
			said, _ := io.ReadAll(c)
			return unless(!strings.Contains(string(said), "b OK"), string(said))
		})
	}
	began, logged := time.Now(), len(be1.Log())
	for _, c := range []struct {
		name       string
		begin, end func()
		want       verdict
		client     func() // meets the failure
		quiet      bool   // IMAP and LMTP still greet, so without a client it may take a minute
	}{
		{name: "stopped", begin: func() { must(be2.Stop()) }, end: func() { must(be2.Start()) },
			want: verdict{"down", bothDown, "is down", "connection refused", all}},
		{name: "hung", begin: func() { must(be2.Pause()) }, end: func() { must(be2.Resume()) },
			want: verdict{"down", bothDown, "is down", "not responding", all}},
		{name: "namespace, without a restart", begin: namespace("yes", be2.Reload), end: namespace("no", be2.Reload), want: mismatch, quiet: true},
		{name: "untrusted certificate", quiet: true, client: readMail,
			begin: certificate("tls_server_cert: "+stranger.File("server.pem"), "tls_server_key: "+stranger.File("server.key")),
			end:   certificate(regexp.MustCompile(`(?m)^tls_server_(cert|key): .*$`).FindAllString(string(conf), -1)...),
			want:  verdict{"misconfigured", "imap misconfigured on all frontends", "is misconfigured", "unknown authority", ""}},
		{name: "no LMTP", begin: services("lmtp", "#lmtp"), end: services("#lmtp", "lmtp"),
			want: verdict{"down", "lmtp down on all frontends", "is down for LMTP", "connection refused", "New mail for 2 users is deferred."}},
		{name: "no ManageSieve", begin: services("sieve", "#sieve"), end: services("#sieve", "sieve"), quiet: true,
			want: verdict{"degraded", "sieve down on all frontends", "is down for ManageSieve", "connection refused", "2 users cannot edit filters."}},
		{name: "shutdown message", quiet: true, client: readMail, end: func() { must(os.Remove(shutdown)) },
			begin: func() {
				must(errors.Join(os.MkdirAll(filepath.Dir(shutdown), 0o755), os.WriteFile(shutdown, []byte("back at noon\n"), 0o644)))
			},
			want: verdict{"down", bothDown, "is down", "back at noon", all}},
	} {
		if c.quiet && c.client == nil && !harness.IsLong() {
			continue
		}
		c.begin()
		if c.client != nil {
			c.client()
		}
		o.agree(c.name, c.want, c.quiet && c.client == nil)
		c.end()
		o.agree(c.name+", over", verdict{}, c.quiet)
	}

	// The healthy backend has seen none of that: three logins in 45 s, and one reading of its disks.
	log := strings.Join(be1.Log()[logged:], "\n")
	if logins, limit := strings.Count(log, "User logged in"), 3*int(time.Since(began)/(45*time.Second))+8; logins > limit {
		t.Errorf("%d logins at be1 in %v, want at most %d", logins, time.Since(began), limit)
	}
	if readings := strings.Count(strings.Join(be1.Log(), "\n"), "num too big"); readings != 1 {
		t.Errorf("the disks of be1 were read %d times", readings)
	}
}

// awaitFirstChecks waits until both frontends have repeated the checks of a backend that failed while the site was starting.
// Each check has one ManageSieve login.
func awaitFirstChecks(t *testing.T, n *Node) {
	t.Helper()
	checks, since := 0, time.Now()
	eventuallyWithin(t, time.Minute, func() error {
		logins := slices.DeleteFunc(n.Log(), func(line string) bool {
			return !strings.Contains(line, "/sieve[") || !strings.Contains(line, "User logged in")
		})
		if len(logins) != checks {
			checks, since = len(logins), time.Now()
		}
		return unless(checks >= 2 && time.Since(since) > 4*time.Second, fmt.Sprintf("%s has had %d checks, the last at %v", n.Name, checks, since))
	})
}

// agree waits until all surfaces give a verdict. Those that make no frontend probe come first.
func (o *onCall) agree(name string, want verdict, quiet bool) {
	o.t.Helper()
	began := time.Now()
	eventuallyWithin(o.t, time.Minute, func() error { return errors.Join(o.metrics(want), o.list(want), o.event(want)) })
	// The promise is 5 s. CI shares its processors.
	took, limit := time.Since(began).Round(10*time.Millisecond), time.Duration(harness.Repeat(15, 5))*time.Second
	o.t.Logf("%s: reported after %v", name, took)
	if !quiet && took > limit {
		o.t.Errorf("%s: that is more than %v", name, limit)
	}
	eventually(o.t, func() error { return errors.Join(o.doctor(want), o.console(want), o.status(want)) })
	o.events = len(o.backendEvents())
}

func (o *onCall) run(node string, args ...string) (out string, code int) {
	o.t.Helper()
	text, err := o.cluster.Murderctl(o.t.Context(), node, args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return string(text), exit.ExitCode()
	} else if err != nil {
		o.t.Fatal(err)
	}
	return string(text), 0
}

func (o *onCall) client() *admin.Client {
	client, err := o.cluster.Admin("c1")
	if err != nil {
		o.t.Fatal(err)
	}
	return client
}

// metrics also stands for the alert, which fires if any frontend exports 0.
func (o *onCall) metrics(want verdict) error {
	for _, node := range []string{"f1", "f2"} {
		all, err := o.cluster.Metrics(o.t.Context(), node)
		be2, exported := all[`murder_backend_up{backend="`+o.be2.Server+`"}`]
		if err != nil || !exported || (be2 == 1) != (want.state == "") || all[`murder_backend_up{backend="be1.rig.test"}`] != 1 {
			return errors.Join(err, fmt.Errorf("murder_backend_up on %s is %v", node, be2))
		}
	}
	return nil
}

func (o *onCall) list(want verdict) error {
	client := o.client()
	defer client.Close()
	list, err := admin.ListBackends.Do(o.t.Context(), client)
	at := slices.IndexFunc(list.Backends, func(b admin.Backend) bool { return b.Server == o.be2.Server })
	if err != nil || at < 0 {
		return errors.Join(err, fmt.Errorf("backends: %+v", list))
	}
	if b := list.Backends[at]; b.Users != 2 || b.State != want.state && (want.state != "" || b.State != "up") {
		return fmt.Errorf("backend list: %s, %d users: %+v", b.State, b.Users, b.Services)
	}
	return nil
}

func (o *onCall) backendEvents() []admin.SiteEvent {
	client := o.client()
	defer client.Close()
	list, err := admin.ListEvents.WithQuery(admin.EventQuery{Kind: admin.EventBackend, Subject: o.be2.Server}.Values()).Do(o.t.Context(), client)
	if err != nil {
		o.t.Fatal(err)
	}
	return list.Events
}

// event wants the change from both frontends, and no false recovery before it.
func (o *onCall) event(want verdict) error {
	events := o.backendEvents()
	events = events[:len(events)-o.events]
	if want.state != "" && slices.ContainsFunc(events, func(e admin.SiteEvent) bool { return !e.Bad }) {
		o.t.Fatalf("a recovery during the outage: %+v", events)
	}
	nodes := make(map[string]bool)
	for _, e := range events {
		for _, node := range e.Nodes {
			nodes[node] = nodes[node] || want.state == "" && e.Text == "works again" || e.Bad && want.state != "" && strings.HasPrefix(e.Text, want.what)
		}
	}
	if !nodes["f1"] || !nodes["f2"] {
		return fmt.Errorf("events: %+v", events)
	}
	return nil
}

func (o *onCall) doctor(want verdict) error {
	for _, node := range []string{"c1", "f2"} {
		out, code := o.run(node, "doctor", "-o", "json")
		var found []admin.Finding
		err := json.Unmarshal([]byte(out), &found)
		found = slices.DeleteFunc(found, func(f admin.Finding) bool { return f.Kind != "backend" || f.Subject != o.be2.Server })
		switch {
		case err == nil && want.state == "" && len(found) == 0:
		case err == nil && want.state != "" && code == 1 && len(found) == 1 && found[0].Users == 2 && strings.HasPrefix(found[0].Impact, want.impact) &&
			strings.HasPrefix(found[0].Detail, want.what) && strings.Count(found[0].Detail, want.cause) == 1:
		default:
			return errors.Join(err, fmt.Errorf("doctor on %s exits with %d: %+v", node, code, found))
		}
	}
	return nil
}

// status reads the commands for people.
func (o *onCall) status(want verdict) error {
	status, code := o.run("f1", "status")
	list, _ := o.run("c1", "backend", "list")
	users, _ := o.run("f1", "user", "list", "--server", o.be2.Server, "-o", "plain")
	row, listed := o.be2.Server+": up, 2 users", " up "
	if want.state != "" {
		row, listed = o.be2.Server+" "+want.what, " "+want.listed
	}
	if !strings.Contains(status, row) || !strings.Contains(status, want.impact) || !strings.Contains(status, "3 of 3 voters respond") || want.state != "" && code != 1 ||
		!regexp.MustCompile(`(?m)^`+o.be2.Server+` .*`+listed).MatchString(list) || users != "u2\nu3\n" {
		return fmt.Errorf("status exits with %d:\n%s\n%s\n%s", code, status, list, users)
	}
	return nil
}

func (o *onCall) logIn() {
	var link admin.ConsoleLink
	if err := o.cluster.MurderctlJSON(o.t.Context(), "f1", &link, "console"); err != nil {
		o.t.Fatal(err)
	}
	_, token, _ := strings.Cut(link.URL, "token=")
	_, header := o.request(http.MethodPost, "/login", url.Values{"token": {token}})
	o.cookie, _, _ = strings.Cut(header.Get("Set-Cookie"), ";")
}

func (o *onCall) request(method, path string, form url.Values) (string, http.Header) {
	r, err := http.NewRequestWithContext(o.t.Context(), method, "http://"+o.cluster.Addr("f1", "console")+path, strings.NewReader(form.Encode()))
	if err != nil {
		o.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Cookie", o.cookie)
	r.Close = true
	response, err := new(http.Transport).RoundTrip(r)
	if err != nil {
		o.t.Fatal(err)
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil {
		o.t.Fatal(err)
	}
	return html.UnescapeString(string(page)), response.Header
}

func (o *onCall) console(want verdict) error {
	page, _ := o.request(http.MethodGet, "/", nil)
	headline := regexp.MustCompile(`<h1>(.*)</h1>`).FindString(page)
	if want.state == "" && headline != "" && !strings.Contains(headline, o.be2.Server) ||
		strings.Contains(headline, o.be2.Server+" "+want.what) && strings.Contains(headline, want.impact) && want.state != "" && strings.Contains(page, want.cause) {
		return nil
	}
	return fmt.Errorf("the console says %q", headline)
}
