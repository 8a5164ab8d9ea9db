//go:build cyrus

package backups

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
	"murder/test/kit/manual"
	"murder/test/kit/wait"
)

const restorePage = "../../docs/runbooks/restore-mail.md"

// typed returns the arguments of the next command below a heading of the runbook, with replaced words.
func typed(t *testing.T, page *manual.Page, heading string, replace ...string) []string {
	t.Helper()
	return strings.Fields(strings.NewReplacer(replace...).Replace(must[string](t)(page.Take(heading))))[1:]
}

func awaitNextSecond(t *testing.T) {
	now := time.Now().Unix()
	wait.Until(t, patience, "the next second", func() bool { return time.Now().Unix() > now })
}

// createSaved is create with a deleted folder that backups include. They skip one from before the first, which may be an earlier owner's.
func (s *site) createSaved(t *testing.T, n *cyrus.Node, name string) mailuser.User {
	t.Helper()
	u := s.create(t, n, name)
	s.backUp(t)
	awaitNextSecond(t)
	must[string](t)(n.Exec("cyr_expire", "-D", "0s"))
	s.as(t, n, name, "DELETE INBOX.f1")
	return u
}

// restore logs the plan, and applies it.
func (s *site) restore(t *testing.T, args ...string) string {
	t.Helper()
	args = append([]string{"backup", "mail", "restore"}, args...)
	_, plan := s.Murderctl(t.Context(), s.at, args...)
	t.Log(plan)
	out := s.ctl(t, append(args, "--yes")...)
	t.Log(out)
	return out
}

func (s *site) refusedRestore(t *testing.T, args ...string) string {
	t.Helper()
	out := s.fails(t, append([]string{"backup", "mail", "restore", "--yes"}, args...)...)
	t.Log(out)
	return out
}

// reply returns the frontend's code for a delivery, which must not bounce.
func (s *site) reply(t *testing.T, id, user string) int {
	t.Helper()
	c := must[*lmtpline.Conn](t)(lmtpline.Dial(s.Addr("f1", "lmtp")))
	defer c.Close()

	reply := must[[]lmtpline.Reply](t)(c.Deliver(mailuser.Message(id, 500), user))[0]
	if reply.Code >= 500 {
		t.Fatalf("mail for %s bounces: %v", user, reply)
	}
	return reply.Code
}

func (s *site) wantDeferred(t *testing.T, user string) {
	t.Helper()
	if code := s.reply(t, "deferred", user); code/100 != 4 {
		t.Fatalf("mail for %s gets the reply %d", user, code)
	}
}

// awaitDelivery retries like an MTA, and returns the message's UID.
func (s *site) awaitDelivery(t *testing.T, n *cyrus.Node, id, user string) int {
	t.Helper()
	wait.Until(t, patience, user+" gets mail", func() bool { return s.reply(t, id, user) == 250 })
	found := s.as(t, n, user, "EXAMINE INBOX", "UID SEARCH SUBJECT "+id)
	return must[int](t)(strconv.Atoi(found[strings.LastIndexByte(found, ' ')+1:]))
}

func (s *site) wantMessages(t *testing.T, n *cyrus.Node, user, folder string, count int) {
	t.Helper()
	wantText(t, s.as(t, n, user, "STATUS "+folder+" (MESSAGES)"), fmt.Sprintf("(MESSAGES %d)", count))
}

func (s *site) wantNoRights(t *testing.T, n *cyrus.Node, mailbox, user string) {
	t.Helper()
	if acl := s.as(t, n, "cyrus", "GETACL "+mailbox); strings.Contains(acl, " "+user+" ") {
		t.Errorf("a revoked right is back: %s", acl)
	}
}

// purge removes all that was deleted or expunged on a backend.
func purge(t *testing.T, n *cyrus.Node) {
	t.Helper()
	must[string](t)(n.Exec("cyr_expire", "-X", "0s", "-D", "0s"))
}

// reinstall gives a server empty disks.
func reinstall(t *testing.T, n *cyrus.Node) {
	t.Helper()
	n.Kill()
	noError(t, n.Erase(cyrus.AllData))
	noError(t, n.Start())
}

var counters = regexp.MustCompile(`(UIDNEXT|HIGHESTMODSEQ) \d+`)

// picture is all that clients see of a user and some shared mailboxes, but the counters that a restore must raise.
func picture(t *testing.T, n *cyrus.Node, u mailuser.User, shared ...string) mailuser.Picture {
	t.Helper()
	p := must[mailuser.Picture](t)(u.Picture(addresses(n)))
	for _, name := range shared {
		maps.Copy(p, must[mailuser.Picture](t)(u.Mailbox(n.Addr(cyrus.IMAPPort), name, false)))
	}
	for key, fact := range p {
		p[key] = counters.ReplaceAllString(fact, "$1")
	}
	return p
}

func wantSame(t *testing.T, before, after mailuser.Picture) {
	t.Helper()
	for _, difference := range mailuser.Differences(before, after, false) {
		t.Error(difference)
	}
}

const dentist = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:-//murder//test//EN\r\nBEGIN:VEVENT\r\nUID:dentist\r\nDTSTAMP:20240101T090000Z\r\n" +
	"DTSTART:20400101T100000Z\r\nDTEND:20400101T110000Z\r\nSUMMARY:Dentist\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"

// calendar sends a request for a path below the calendars of u1, and returns the status and the body.
func calendar(t *testing.T, n *cyrus.Node, method, path, body string) string {
	t.Helper()
	url := "http://" + n.Addr(cyrus.HTTPPort) + "/dav/calendars/user/u1/" + path
	req := must[*http.Request](t)(http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body)))
	req.SetBasicAuth("murder", "labpass")
	req.Header.Set("Authorize-As", "u1")
	if req.Close = true; body != "" {
		req.Header.Set("Content-Type", "text/calendar")
	}

	response, err := new(http.Transport).RoundTrip(req)
	noError(t, err)
	defer response.Body.Close()
	return response.Status + "\n" + string(must[[]byte](t)(io.ReadAll(response.Body)))
}
