//go:build cyrus

package moves

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/safety"
)

const (
	kimsCalendar = "/dav/calendars/user/kim/Default/"
	kimsContacts = "/dav/addressbooks/user/kim/Default/"
)

// uploadSite is a synchronous pair with httpd.
type uploadSite struct{ modeSite }

// uploadKinds store a text for kim, and report whether that was acknowledged.
var uploadKinds = map[string]func(s uploadSite, t *testing.T, text string) bool{
	"event": func(s uploadSite, t *testing.T, text string) bool {
		_, ok := s.request(t, "PUT", kimsCalendar+text+".ics", "text/calendar", calendarEndingWith(text, 1))
		return ok
	},
	"import": func(s uploadSite, t *testing.T, text string) bool { // Cyrus begins its response before the last event
		_, ok := s.request(t, "POST", kimsCalendar, "text/calendar", calendarEndingWith(text, 60))
		return ok
	},
	"contact": func(s uploadSite, t *testing.T, text string) bool {
		card := fmt.Sprintf("BEGIN:VCARD\r\nVERSION:3.0\r\nUID:%s\r\nN:Doe;Jo;;;\r\nFN:Jo Doe\r\nEND:VCARD\r\n", text)
		_, ok := s.request(t, "PUT", kimsContacts+text+".vcf", "text/vcard", card)
		return ok
	},
	"blob": func(s uploadSite, t *testing.T, text string) bool {
		_, ok := s.request(t, "POST", "/jmap/upload/kim/", "text/plain", text)
		return ok
	},
	"draft": func(s uploadSite, t *testing.T, text string) bool {
		_, ok := s.jmap(t, "Email/set", fmt.Sprintf(`{"create": {"a": {"mailboxIds": {%q: true}, "subject": %q}}}`, s.inboxID(t), text))
		return ok
	},
	"script": func(s uploadSite, t *testing.T, text string) bool {
		script := "# " + text + "\r\nkeep;\r\n"
		_, ok := s.sieve(t, fmt.Sprintf("PUTSCRIPT \"filter\" {%d+}\r\n%s", len(script), script))
		return ok
	},
}

func calendarEndingWith(text string, events int) string {
	calendar := "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:test\r\n"
	for n := range events {
		uid := fmt.Sprintf("%x-%d", text, n)
		if n == events-1 {
			uid = text
		}
		calendar += "BEGIN:VEVENT\r\nUID:" + uid + "\r\nDTSTAMP:20260101T100000Z\r\nDTSTART:20260102T100000Z\r\nDTEND:20260102T110000Z\r\nEND:VEVENT\r\n"
	}
	return calendar + "END:VCALENDAR\r\n"
}

func startUploadSite(t *testing.T, mode string, args ...string) uploadSite {
	t.Helper()
	requireBarriers(t)
	if !cyrus.HasHTTP() {
		cyrus.Lacking(t, "cyrus-caldav")
	}

	s := modeSite{startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: args}, cyrus.Options{NoPush: true, HTTP: true, Users: []string{"kim"}})}
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, mode)
	s.wantProtected(t, "first")
	return uploadSite{s}
}

// request accepts only success and 503.
func (s uploadSite) request(t *testing.T, method, path, mediaType, body string) (response string, ok bool) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.Env("F1_DAV")+path, strings.NewReader(body))
	noError(t, err)
	req.SetBasicAuth("kim", "labpass")
	req.Header.Set("Content-Type", mediaType)

	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	noError(t, err)
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	noError(t, err)
	if ok = res.StatusCode/100 == 2; !ok && res.StatusCode != http.StatusServiceUnavailable {
		t.Fatalf("%s %s: %s: %s", method, path, res.Status, data)
	}
	return string(data), ok
}

func (s uploadSite) jmap(t *testing.T, method, args string) (response string, ok bool) {
	t.Helper()
	return s.request(t, "POST", "/jmap/", "application/json",
		fmt.Sprintf(`{"using": ["urn:ietf:params:jmap:core", "urn:ietf:params:jmap:mail"], "methodCalls": [[%q, %s, "0"]]}`, method, args))
}

// inboxID is a read, so it must work without a replica.
func (s uploadSite) inboxID(t *testing.T) string {
	t.Helper()
	text, _ := s.jmap(t, "Mailbox/query", `{"filter": {"role": "inbox"}}`)
	var response struct{ MethodResponses [1][2]json.RawMessage }
	var result struct{ IDs [1]string }
	noError(t, json.Unmarshal([]byte(text), &response))
	noError(t, json.Unmarshal(response.MethodResponses[0][1], &result))
	return result.IDs[0]
}

func (s uploadSite) sieve(t *testing.T, command string) (response string, ok bool) {
	t.Helper()
	c, err := dialLines(s.Addr("f1", "sieve"))
	noError(t, err)
	defer c.Close()
	if c.run(t, "", `AUTHENTICATE "PLAIN" "`+base64.StdEncoding.EncodeToString([]byte("\x00kim\x00labpass"))+`"`) < 2 {
		return "", false
	}

	status, response := c.ask(command)
	if ok = strings.HasPrefix(status, "OK"); !ok {
		wantText(t, status, "(TRYLATER)")
	}
	return response, ok
}

// hasUpload reads the disk, because a login at a replica would create mailboxes there.
func hasUpload(n *cyrus.Node, text string) bool {
	return exec.Command("grep", "-rqsF", "--include=*.", "--include=*.script", "--exclude-dir=sync.", text, n.Dir()).Run() == nil
}

func TestSyncUploadsSurviveAFailover(t *testing.T) {
	t.Parallel()
	s := startUploadSite(t, "require")
	for round := range 3 { // the first creates the mailboxes
		for kind, upload := range uploadKinds {
			text := fmt.Sprint("kept-", kind, round)
			if !upload(s, t, text) {
				t.Fatalf("%s was refused", text)
			}
			if !hasUpload(s.be2, text) {
				t.Fatalf("%s%s was acknowledged before the replica had it", safety.Violation, text)
			}
		}
	}

	s.be1.Kill()
	s.refused(t, "No acknowledged mail is missing", "backend", "fail-over", s.be1.Server, "--is-off")
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	for path, want := range map[string]string{kimsCalendar + "kept-event2.ics": "kept-event2", kimsCalendar: "kept-import2", kimsContacts + "kept-contact2.vcf": "kept-contact2"} {
		got, _ := s.request(t, "GET", path, "", "")
		wantText(t, got, want)
	}
	script, _ := s.sieve(t, `GETSCRIPT "filter"`)
	wantText(t, script, "kept-script2")

	for kind, upload := range uploadKinds {
		if upload(s, t, "alone-"+kind) || hasUpload(s.be2, "alone-"+kind) {
			t.Errorf("the %s was stored without a replica", kind)
		}
	}
}

func TestSyncUploadThatIsNotLogged(t *testing.T) {
	t.Parallel()
	s := startUploadSite(t, "require")
	uploadKinds["draft"](s, t, "logged")
	noError(t, s.be1.Extend(s.imapdConf+"http_sync_log: no\n", s.cyrusConf))
	noError(t, s.be1.Restart())
	s.wantProtected(t, "restarted")

	if uploadKinds["draft"](s, t, "unlogged") && !hasUpload(s.be2, "unlogged") {
		t.Fatal(safety.Violation + "the draft was acknowledged without the replica")
	}
	s.wantEvent(t, "mail in user.kim was not in its sync log")
}

func TestSyncUploadsDoNotStopARejoin(t *testing.T) {
	t.Parallel()
	s := startUploadSite(t, "prefer")
	uploadAll := func(prefix string) {
		for kind, upload := range uploadKinds {
			if !upload(s, t, prefix+kind) {
				t.Fatalf("%s%s was refused", prefix, kind)
			}
		}
	}

	uploadAll("early-")
	s.be2.Kill()
	uploadAll("late-")
	s.be1.Kill()
	noError(t, s.be2.Start())
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	uploadAll("newer-")
	noError(t, s.be1.Start())
	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")

	recovered := s.as(t, s.be2, "kim", "EXAMINE INBOX.Recovered", "FETCH 1:* BODY[]")
	for _, kind := range []string{"event", "import", "contact", "script"} { // Cyrus stores a blob as expunged (http_jmap.c, jmap_upload)
		wantText(t, recovered, "late-"+kind)
	}
	wantText(t, s.as(t, s.be2, "kim", `LSUB "" *`), "INBOX.Recovered")
	if strings.Contains(recovered, "early-") {
		t.Errorf("replicated uploads were recovered: %s", recovered)
	}

	// The old server must have its successor's state.
	s.ctl(t, "backend", "switch-over", s.be2.Server, "--yes")
	calendar, _ := s.request(t, "GET", kimsCalendar, "", "")
	if strings.Contains(calendar, "late-") || !strings.Contains(calendar, "early-event") || !strings.Contains(calendar, "newer-event") {
		t.Errorf("the calendar is %s", calendar)
	}
	script, _ := s.sieve(t, `GETSCRIPT "filter"`)
	wantText(t, script, "newer-script")
	wantText(t, s.as(t, s.be1, "kim", "EXAMINE INBOX.Recovered", "FETCH 1:* BODY[]"), "late-event")
	uploadAll("late-") // the clients' retries
}

// The clients arrive while the fence program runs.
func TestSyncUploadClientsWaitForAFailover(t *testing.T) {
	t.Parallel()
	s := startUploadSite(t, "prefer", "--set", `failover.fence_exec=["/bin/sh","-c","sleep 2"]`)
	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--yes", "--detach")
	pairAwait(t, "be1 is fenced", func() error {
		list := s.ctl(t, "backend", "replica", "list", "-o", "json")
		return pairCheck(strings.Contains(list, `"fenced"`), list)
	})
	s.AwaitEqual(t)

	var clients sync.WaitGroup
	defer clients.Wait()
	for _, kind := range []string{"event", "script"} {
		clients.Go(func() {
			if !uploadKinds[kind](s, t, "waiting-"+kind) || !hasUpload(s.be2, "waiting-"+kind) {
				t.Errorf("the %s was not stored", kind)
			}
		})
	}

	pop3, err := dialLines(s.Addr("f1", "pop3"))
	noError(t, err)
	defer pop3.Close()
	if pop3.run(t, "", "USER kim", "PASS labpass") < 3 {
		t.Error("the POP3 login was refused")
	}
}

func TestSyncUploadsThatCyrusDoesNotLog(t *testing.T) {
	t.Parallel()
	s := startUploadSite(t, "require")
	noError(t, s.be1.Extend(s.imapdConf+"http_sync_log: no\nsieve_sync_log: no\n", s.cyrusConf))
	noError(t, s.be1.Restart())
	s.awaitReplicated(t)

	for _, kind := range []string{"event", "blob", "draft", "script"} {
		s.wantProtected(t, "before-"+kind)
		text := "unlogged-" + kind
		pairAwait(t, "be1 stores "+text, func() error {
			if uploadKinds[kind](s, t, text) && !hasUpload(s.be2, text) {
				t.Fatalf("%s%s was acknowledged with one copy", safety.Violation, text)
			}
			return pairCheck(hasUpload(s.be1, text), "it was refused earlier")
		})
		pairAwait(t, "the cluster copies "+text, func() error { return pairCheck(hasUpload(s.be2, text), "be2 lacks it") })
	}
	s.wantEvent(t, "was not in its sync log")
}

func TestSyncUploadsWithOneCopyAreCounted(t *testing.T) {
	t.Parallel()
	s := startUploadSite(t, "prefer")
	s.be2.Kill()
	for kind, upload := range uploadKinds {
		if !upload(s, t, "single-"+kind) {
			t.Errorf("the %s was refused", kind)
		}
	}

	listed := s.ctl(t, "trace", "--unprotected", s.be1.Server)
	t.Log(listed)
	wantText(t, listed, kimsCalendar+"single-event.ics")
	wantText(t, listed, "Sieve scripts")
	s.be1.Kill()
	noError(t, s.be2.Start())
	s.refused(t, fmt.Sprintf("%d uploads were acknowledged with one copy", len(uploadKinds)), "backend", "fail-over", s.be1.Server, "--is-off")
}
