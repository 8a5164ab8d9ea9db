//go:build cyrus

package console

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/mupdateline"
)

//go:embed testdata/audit.js
var audit string

// With MURDER_SCREENSHOTS=DIR, the test saves each page there in each width and colour scheme.
func TestInChromium(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "chromium")
	n, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { n.Release() })
	o := cyrus.Options{Net: n, Backends: 3}
	args, err := cyrus.ClusterArgs(o)
	check(t, err)
	c := harness.Start(t, harness.Options{Net: n, Frontends: 2,
		Args: append(args, "--set", "console.actions=true", "--set", `console.hostnames=["mail.example.org"]`)})
	o.Mupdate = c.Addr("c1", "mupdate")
	rig := cyrus.Start(t, o)
	for i, be := range rig.Backends() {
		conn, err := be.IMAP(rig.Admin())
		check(t, err)
		for _, name := range []string{"user.u%d", "user.u%d.Sent", "user.u%d.Entw&APw-rfe"} {
			_, err := conn.OK("CREATE "+name, i+1)
			check(t, err)
		}
		conn.OK("LOGOUT")
		conn.Close()
	}
	// Cyrus would refuse these names, but any backend can register them.
	nasty := []string{"<script>alert(1)<script>", `" onclick="alert(1)`, "a\u202eb", strings.Repeat("x", 490)}
	writer, err := mupdateline.Login(o.Mupdate, "cyrus", password)
	check(t, err)
	defer writer.Close()
	for _, name := range append(nasty, "user.u1."+nasty[3]) {
		_, err := writer.Do("ACTIVATE", name, rig.Backends()[0].Server+"!default", "anyone\tlr\t")
		check(t, err)
	}
	for _, frontend := range []string{"f1", "f2"} {
		eventually(t, func() string { // until the frontend has reached the backend
			conn, err := imapline.Login(c.Addr(frontend, "imap"), "u1", password)
			if err != nil {
				return err.Error()
			}
			if _, err := conn.OK("SELECT INBOX"); err != nil {
				conn.Close()
				return err.Error()
			}
			t.Cleanup(func() { conn.Close() })
			return ""
		})
	}
	if conn, err := imapline.Login(c.Addr("f1", "imap"), "u1", "wrong"); err == nil {
		conn.Close()
		t.Fatal("logged in with a wrong password")
	}

	b := startBrowser(t)
	base := "http://" + c.Addr("c1", "console")
	headline := func(path string, parts ...string) {
		t.Helper()
		eventually(t, func() string {
			b.open(base + path)
			return lacks(eval[string](b, `document.querySelector("h1").innerText`), parts...)
		})
	}

	b.inspect("login", "http://"+c.Addr("f1", "console")+"/login")
	b.open(link(t, c, "c1"))
	b.load(func() { eval[bool](b, `document.querySelector("button").focus(), true`); b.press("Enter") })
	headline("/backends", "All 3 backends are up.")
	logIn(t, c, "c1", nil).await("/backends", " free")

	down := rig.Backends()[1]
	check(t, down.Stop())
	headline("/", down.Server+" is down. 1 user cannot read mail, and their new mail is deferred.")
	b.show(390, "light")
	eventually(t, func() string { // the finding can be one refresh ahead of the list of backends, which names the frontends
		b.open(base + "/")
		return lacks(eval[string](b, `document.querySelector(".todo li").innerText`), "IMAP fails from", "murderctl backend status "+down.Server)
	})
	if bottom := eval[float64](b, `document.querySelector(".todo .run").getBoundingClientRect().bottom`); bottom > 700 {
		t.Errorf("on a phone the command ends at %v px", bottom)
	}
	logIn(t, c, "f1", nil).await("/quotas", "incomplete or outdated for "+down.Server)
	headline("/user?name=u2", "u2", down.Server)

	for name, path := range map[string]string{
		"overview": "/", "mailboxes": "/mailboxes", "user": "/user?name=u1", "user-down": "/user?name=u2", "mailbox": "/mailbox?name=" + nasty[3],
		"quotas-down": "/quotas", "backends": "/backends", "backups-none": "/backups", "readers-none": "/readers?name=u1",
		"sessions": "/sessions", "jobs": "/jobs", "events": "/events", "drain": "/node?do=drain&id=f2",
	} {
		b.inspect(name, base+path)
	}
	for _, name := range nasty {
		headline("/mailboxes?q="+url.QueryEscape(name), strings.ReplaceAll(name, "\u202e", `\u202e`)+" is on ")
	}

	// The forms pass the cross-origin check.
	headline("/sessions?user=u1", "2 sessions of 1 user.")
	b.load(func() { eval[bool](b, `document.querySelector("td button").focus(), true`); b.press("Enter") })
	headline("/sessions?user=u1", "1 session of 1 user.")
	b.load(func() { eval[bool](b, `document.querySelector("footer button").focus(), true`); b.press("Enter") })
	headline("/", "Log in")

	requests := 0
	for _, e := range b.events {
		var p struct {
			Request struct{ URL string }
			Entry   struct{ Source, Text string }
		}
		check(t, json.Unmarshal(e.Params, &p))
		if e.Method == "Network.requestWillBeSent" && !strings.HasPrefix(p.Request.URL, "data:") { // icons of Chromium's own controls
			if requests++; !strings.HasPrefix(p.Request.URL, base+"/") && !strings.HasPrefix(p.Request.URL, "http://"+c.Addr("f1", "console")+"/") {
				t.Errorf("a request went to %s", p.Request.URL)
			}
		}
		if p.Entry.Source == "security" || e.Method == "Page.javascriptDialogOpening" {
			t.Errorf("%s: %s", e.Method, e.Params)
		}
	}
	if requests == 0 {
		t.Error("no request was recorded")
	}
}

// inspect checks a page in each width and colour scheme.
func (b *browser) inspect(name, address string) {
	b.t.Helper()
	b.open(address)
	b.inspectCurrent(name)
}

func (b *browser) inspectCurrent(name string) {
	t := b.t
	t.Helper()
	for _, width := range []int{390, 768, 1440} {
		for _, scheme := range []string{"light", "dark"} {
			b.show(width, scheme)
			for _, fault := range eval[[]string](b, audit) {
				t.Errorf("%s at %d px, %s: %s", name, width, scheme, fault)
			}
			if dir := os.Getenv("MURDER_SCREENSHOTS"); dir != "" && width != 768 {
				check(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d-%s.png", name, width, scheme)), b.screenshot(), 0o644))
			}
		}
	}
	checkTabOrder(b, name)
}

// checkTabOrder presses Tab once for each link and control, which must get the focus in the order of the document.
func checkTabOrder(b *browser, page string) {
	b.t.Helper()
	controls := eval[int](b, `
		window.controls = [...document.querySelectorAll("a, button, input, select, summary")].filter(e => e.checkVisibility());
		window.reached = [];
		addEventListener("focusin", e => reached.push(controls.indexOf(e.target)));
		controls.length`)
	for range controls {
		b.press("Tab")
	}
	reached := eval[[]int](b, "reached")
	for i := range controls {
		if i >= len(reached) || reached[i] != i {
			b.t.Errorf("%s has %d controls, and Tab reaches %v", page, controls, reached)
			return
		}
	}
}
