//go:build cyrus

package console

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/loopback"
)

// deskSite has the help-desk member "desk", the reader "viewer", and the users u1 to u6. Only f2 knows that u3 is an
// administrator, u4 a proxy and u5 an MTA.
type deskSite struct {
	*harness.Cluster
	*browser
	backend *cyrus.Node
	base    string // c1's console
}

func startDeskSite(t *testing.T) *deskSite {
	cyrus.Require(t, "chromium")
	n, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { n.Release() })
	staff := filepath.Join(t.TempDir(), "staff")
	check(t, os.WriteFile(staff, fmt.Appendf(nil, "desk:{PLAIN}%s:support\nviewer:{PLAIN}%[1]s\n", password), 0o600))

	o := cyrus.Options{Net: n, Backends: 1, Conf: map[string][]string{"": {"virtdomains: userid", "defaultdomain: rig.test"}}}
	args, err := cyrus.ClusterArgs(o)
	check(t, err)
	for _, setting := range []string{
		"c1/backup.mail.repository=" + t.TempDir(), "c1/backup.mail.key_file=" + staff + ".key",
		"namespace.virtdomains=true", "namespace.defaultdomain=rig.test", "console.actions=true",
		"c1/users.file=" + staff, `c1/console.helpdesk=["group:support"]`, `c1/console.readers=["viewer"]`, `f1/console.helpdesk=["u6"]`,
		`f2/users.admins=["U3"]`, `f2/users.proxies=["u4"]`, `f2/lmtp.admins=["u5"]`,
	} {
		args = append(args, "--set", setting)
	}
	c := harness.Start(t, harness.Options{Net: n, Coordinators: 1, Frontends: 2, Args: args})
	o.Mupdate = c.Addr("c1", "mupdate")

	s := &deskSite{Cluster: c, backend: cyrus.Start(t, o).Node("be1"), browser: startBrowser(t), base: "http://" + c.Addr("c1", "console")}
	s.onBackend("cyrus", "CREATE user.u1", "CREATE user.u1.Entw&APw-rfe", "CREATE user.u2", "CREATE user.u3", "CREATE user.u3.Old")
	check(t, c.AwaitBackends(t.Context()))
	return s
}

// onBackend runs IMAP commands on Cyrus itself, and returns the last response.
func (s *deskSite) onBackend(user string, commands ...string) (response string) {
	s.t.Helper()
	conn, err := s.backend.IMAP(user)
	check(s.t, err)
	defer conn.Close()
	for _, command := range commands {
		reply, err := conn.OK("%s", command)
		check(s.t, err)
		response = strings.Join(reply.Lines, "\n")
	}
	return response
}

func (s *deskSite) deliver(id, recipient string, want int) {
	s.t.Helper()
	conn, err := lmtpline.Dial(s.Addr("f1", "lmtp"))
	check(s.t, err)
	defer conn.Close()
	header := "Received: from a.example.net by mta.example.org (Postfix) with ESMTP id 4F2A81C0D3;\r\n\tMon, 1 Jun 2026 10:00:00 +0000\r\n"
	replies, err := conn.Deliver(header+"Message-ID: <"+id+">\r\n\r\n"+strings.Repeat("Hello.\r\n", 400), recipient)
	check(s.t, err)
	if replies[0].Code != want {
		s.t.Fatalf("mail for %s: %v, want %d", recipient, replies[0], want)
	}
}

func (s *deskSite) wantLogin(user string, want bool) {
	s.t.Helper()
	conn, err := imapline.Login(s.Addr("f2", "imap"), user, password)
	if err == nil {
		s.t.Cleanup(func() { conn.Close() })
	}
	if (err == nil) != want {
		s.t.Fatalf("%s logs in: %v", user, err)
	}
}

func (s *deskSite) logInAs(user string) {
	s.open(s.base + "/login")
	s.submit("/login", "user", user, "password", password)
}

// submit types into the fields of a form, given as names and values, and presses its button.
func (b *browser) submit(action string, fields ...string) {
	b.t.Helper()
	focus := func(control string) {
		eval[bool](b, fmt.Sprintf(`document.querySelector('form[action$="%s"] %s').focus(), true`, action, control))
	}
	for i := 0; i < len(fields); i += 2 {
		focus("[name=" + fields[i] + "]")
		b.do("Input.insertText", params{"text": fields[i+1]})
	}
	focus("button")
	b.load(func() { b.press("Enter") })
}

func (b *browser) wantText(parts ...string) {
	b.t.Helper()
	wantParts(b.t, eval[string](b, "document.body.innerText"), parts...)
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	if complaint := lacks(text, parts...); complaint != "" {
		t.Fatal(complaint)
	}
}

// changeOf has the fields of all help-desk forms.
func changeOf(name string) url.Values {
	return url.Values{"user": {name}, "name": {name}, "reason": {"test"}, "limit": {"1K"}}
}

func formFor(action, name string) string {
	form := `<form method="post" action="` + action + `">`
	for field, values := range changeOf(name) {
		form += fmt.Sprintf("<input name=%q value=%q>", field, values[0])
	}
	return form + "<button>Send</button></form>"
}

var deskActions = []string{"/lock", "/unlock", "/undelete", "/unexpunge", "/restore", "/quota"}

func TestHelpDeskInChromium(t *testing.T) {
	t.Parallel()
	s := startDeskSite(t)
	s.logInAs("desk")
	s.wantText("Logged in as desk on c1, help desk")

	s.lockAndUnlock()
	s.restoreUser()
	s.restoreMessages()
	s.restoreFromBackup()
	s.listReaders()
	s.changeQuotas()
	s.refuseOtherOrigins()
	s.refuseReader()
	s.refusePrivilegedAccounts()

	logIn(t, s.Cluster, "c1", nil).await("/events?kind=admin", "u1 was locked (reason <b>stolen</b>)deskconsole from 127.",
		"u1 was unlocked (reason not given)desk", "user.u1 was undeleted (2 folders as user.u1)desk", "previously 1 KiB)desk", "u3 could not be locked")
	s.workOnFrontend()
}

func (s *deskSite) lockAndUnlock() {
	s.wantLogin("u1", true)
	s.open(s.base + "/user?name=U1@rig.test")
	s.submit("/lock", "reason", "<b>stolen</b>")
	s.wantText("u1 is locked.")
	s.inspectCurrent("locked")
	s.wantLogin("u1", false)

	s.inspect("user-locked", s.base+"/user?name=u1")
	s.wantText("by desk: <b>stolen</b>")
	s.submit("/unlock")
	s.wantText("u1 is unlocked.")
	s.wantLogin("u1", true)
}

func (s *deskSite) restoreUser() {
	s.deliver("kept@example.net", "u1", 250)
	s.onBackend("cyrus", "SETACL user.u1 cyrus x", "DELETE user.u1")

	s.inspect("user-deleted", s.base+"/user?name=u1")
	s.submit("/undelete")
	s.wantText("Undelete 2 folders of u1?", "Entwürfe")
	s.inspectCurrent("undelete")
	s.submit("/undelete")
	s.wantText("Restored 2 folders of u1.")
	wantParts(s.t, s.onBackend("u1", "STATUS INBOX (MESSAGES)"), "MESSAGES 1")
}

func (s *deskSite) restoreMessages() {
	expunge := func() { s.onBackend("u1", "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`, "EXPUNGE") }
	plan := func(want string) {
		s.open(s.base + "/user?name=u1")
		s.submit("/unexpunge")
		s.wantText(want)
	}
	s.deliver("second@example.net", "u1", 250)
	plan("u1 has no mail to restore")

	expunge()
	plan("Restore 1 message of u1?")
	expunge()
	s.submit("/unexpunge")
	s.wantText("have changed since the plan was made")

	plan("Restore 2 messages of u1?")
	s.inspectCurrent("unexpunge")
	s.submit("/unexpunge")
	s.wantText("Restored 2 messages of u1.")
	wantParts(s.t, s.onBackend("u1", "STATUS INBOX (MESSAGES)"), "MESSAGES 2")
}

func (s *deskSite) restoreFromBackup() {
	for _, command := range []string{"init", "run"} {
		_, err := s.Murderctl(s.t.Context(), "c1", "backup", "mail", command)
		check(s.t, err)
	}
	s.onBackend("u1", "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`, "EXPUNGE")

	s.open(s.base + "/user?name=u1")
	s.submit("/restore")
	s.wantText("Restore 1 message of u1?")
	s.inspectCurrent("restore")
	s.submit("/restore")
	s.wantText("Restored 1 message of u1.")
	wantParts(s.t, s.onBackend("u1", "STATUS INBOX (MESSAGES)"), "MESSAGES 2")
}

// listReaders expects the same records and limits from the command, and from the pages of the help desk and of a reader.
func (s *deskSite) listReaders() {
	s.onBackend("u1", "SETACL INBOX.Entw&APw-rfe u2 lr")
	eventually(s.t, func() string { // until the frontend has the new ACL
		conn, err := imapline.Login(s.Addr("f2", "imap"), "u2", password)
		check(s.t, err)
		defer conn.Close()
		if _, err := conn.OK("EXAMINE user.u1.Entw&APw-rfe"); err != nil {
			return err.Error()
		}
		return ""
	})
	printed := s.AwaitOutput(s.t, "c1", "mailbox readers u1", "was opened by another user", "Not listed: ")
	limits := strings.TrimSpace(printed[strings.Index(printed, "Not listed: "):])

	for _, account := range []string{"desk", "viewer"} {
		v := logIn(s.t, s.Cluster, "c1", url.Values{"user": {account}, "password": {password}})
		for _, path := range []string{"/readers?name=u1", "/user?name=u1"} {
			v.await(path, "Entwürfe was opened by another useru2 IMAP, 127.", "was restored from a mail backup", "was undeleted", limits)
		}
	}
	if code, _ := logIn(s.t, s.Cluster, "f1", url.Values{"user": {"u1"}, "password": {password}}).do("/readers?name=u1", nil, ""); code != http.StatusUnauthorized {
		s.t.Errorf("an ordinary user gets status %d", code)
	}

	s.inspect("user-readers", s.base+"/user?name=u1")
	s.inspect("folder", s.base+"/mailbox?name="+url.QueryEscape("user.u1.Entw&APw-rfe"))
	s.inspect("readers", eval[string](s.browser, `document.querySelector('a[href^="/readers"]').href`))
	s.wantText("Entwürfe was opened by another user")
	s.inspect("readers-unknown", s.base+"/readers?name=nobody")
	s.wantText("there is no such user or mailbox")
}

func (s *deskSite) changeQuotas() {
	set := func(page, limit, want string) {
		s.open(s.base + page)
		s.submit("/quota", "limit", limit)
		s.wantText(want)
	}
	set("/user?name=u1", "plenty", "Setting the quota failed.")
	set("/user?name=u1", "1k", "over quota")
	s.deliver("later@example.net", "u1", 452)
	set("/user?name=u1", "2 GB", "The quota of u1 is now 2 GiB.")
	s.deliver("later@example.net", "u1", 250)

	// A shared mailbox can have the name of a user.
	s.onBackend("cyrus", "CREATE u2")
	s.inspect("shared", s.base+"/mailbox?name=u2")
	set("/mailbox?name=u2", "1M", "1 MiB")
	wantParts(s.t, s.onBackend("cyrus", "GETQUOTA u2"), "STORAGE 0 1024")
}

// refuseOtherOrigins uses another port of the console's host. That is the same site, so the browser sends the session's cookie.
func (s *deskSite) refuseOtherOrigins() {
	host, _, err := net.SplitHostPort(s.Addr("c1", "console"))
	check(s.t, err)
	ln, err := net.Listen("tcp", host+":0")
	check(s.t, err)
	other := &httptest.Server{Listener: ln, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "<!doctype html>", formFor(s.base+r.URL.Path, "u2"))
	})}}
	other.Start()
	defer other.Close()

	for _, action := range deskActions {
		s.open(other.URL + action)
		s.submit(action)
		s.wantText("cross-origin request")
		s.wantUnchanged("u2")
	}
}

func (s *deskSite) refuseReader() {
	s.logInAs("viewer")
	s.open(s.base + "/user?name=u2")
	if n := eval[int](s.browser, `document.querySelectorAll("main form").length`); n > 0 {
		s.t.Errorf("a reader is offered %d forms", n)
	}

	for _, action := range deskActions {
		eval[string](s.browser, fmt.Sprintf(`document.body.innerHTML = %q`, formFor(action, "u2")))
		s.submit(action)
		s.wantText("This session is read-only.")
		s.wantUnchanged("u2")
	}
}

func (s *deskSite) wantUnchanged(user string) {
	s.t.Helper()
	s.wantLogin(user, true)
	if quota := s.onBackend(user, "GETQUOTAROOT INBOX"); strings.Contains(quota, "STORAGE") {
		s.t.Errorf("%s has a quota: %s", user, quota)
	}
}

func (v *visitor) wantResponse(action, name string, status int, text string) {
	v.t.Helper()
	if code, page := v.do(action, changeOf(name), ""); code != status || !strings.Contains(page, text) {
		v.t.Errorf("%s of %q: status %d, want %d and %q: %s", action, name, code, status, text, strings.Fields(tags.ReplaceAllString(page, "")))
	}
}

func (s *deskSite) refusePrivilegedAccounts() {
	desk := logIn(s.t, s.Cluster, "c1", url.Values{"user": {"desk"}, "password": {password}})
	refused := func(action, why string, names ...string) {
		for _, name := range names {
			desk.wantResponse(action, name, http.StatusForbidden, why)
		}
	}
	s.onBackend("u3", "DELETE INBOX.Old")
	s.onBackend("cyrus", "CREATE user.murder", "CREATE user.u3.Sent")

	spellings := []string{"u3", "U3", " u3 ", "u3@RIG.test", "u3%rig.test", "u3@"}
	for _, action := range []string{"/lock", "/undelete", "/unexpunge", "/quota"} {
		refused(action, "u3 is an administrator", spellings...)
	}
	refused("/restore", "u3 is an administrator", "u3", "user.u3.Old")
	refused("/lock", "u3 is an administrator", "u3+x@rig.test")
	refused("/lock", "is a service account", "cyrus", "murder", "u4", "u5") // cyrus is move.authname here
	refused("/lock", "is a member of the help desk", "desk", "u6")
	refused("/undelete", "u3 is an administrator", "user.u3.Old", "user/U3/Old@rig.test")
	refused("/quota", "u3 is an administrator", "user.u3", "user/u3/Sent")
	s.wantUnchanged("u3")

	logIn(s.t, s.Cluster, "c1", nil).wantResponse("/lock", "u3", http.StatusOK, "u3 is locked.")
	refused("/unlock", "u3 is an administrator", spellings...)
	s.wantLogin("u3", false)
}

func (s *deskSite) workOnFrontend() {
	desk := logIn(s.t, s.Cluster, "f1", url.Values{"user": {"u6"}, "password": {password}})
	desk.wantResponse("/lock", "u2", http.StatusOK, "u2 is locked.")
	desk.wantResponse("/unlock", "u2", http.StatusOK, "u2 is unlocked.")
	desk.wantResponse("/unlock", "u3", http.StatusForbidden, "u3 is an administrator")
	desk.wantResponse("/quota", "u2", http.StatusForbidden, "f1 does not administer the backends.")
	desk.wantResponse("/undelete", "u2", http.StatusForbidden, "f1 does not administer the backends.")

	check(s.t, s.Pause("f2"))
	desk.wantResponse("/unlock", "u3", http.StatusServiceUnavailable, "cannot check whether u3 is an administrator: node f2")
	check(s.t, s.Resume("f2"))
}
