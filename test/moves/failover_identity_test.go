//go:build cyrus

package moves

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"murder/internal/cyrussync"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// viaFrontend runs commands as a user at the frontend. It returns all untagged responses, and the first refusal.
func (s *pairSite) viaFrontend(t *testing.T, user string, commands ...string) (string, error) {
	t.Helper()
	c, err := imapline.Login(s.Addr("f1", "imap"), user, "labpass")
	if err != nil {
		return "", err
	}
	defer c.Close()
	var lines []string
	for _, command := range commands {
		r, err := c.OK("%s", command)
		if lines = append(lines, r.Lines...); err != nil {
			return strings.Join(lines, "\n"), err
		}
	}
	return strings.Join(lines, "\n"), nil
}

// wantMail fails unless a user finds exactly these messages in a mailbox at the frontend.
func (s *pairSite) wantMail(t *testing.T, user, mailbox string, ids ...string) {
	t.Helper()
	out, err := s.viaFrontend(t, user, "EXAMINE "+mailbox, "UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]")
	var got []string
	for _, m := range regexp.MustCompile(`Subject: (\S+)`).FindAllStringSubmatch(out, -1) {
		got = append(got, m[1])
	}
	if err != nil || strings.Join(got, " ") != strings.Join(ids, " ") {
		t.Errorf("%s%s of %s has %q, %v; want %q", safety.If(err == nil || safety.MailboxGone(err)), mailbox, user, got, err, ids)
	}
}

func (s *pairSite) wantNoAccess(t *testing.T, user, mailbox string) {
	t.Helper()
	if out, err := s.viaFrontend(t, user, "EXAMINE "+mailbox); err == nil {
		t.Errorf(safety.Violation+"%s can open %s:\n%s", user, mailbox, out)
	}
}

func (s *pairSite) statusItem(t *testing.T, n *cyrus.Node, user, mailbox, item string) int {
	t.Helper()
	m := regexp.MustCompile(item + ` (\d+)`).FindStringSubmatch(s.as(t, n, user, fmt.Sprintf("STATUS %s (%s)", mailbox, item)))
	value, err := strconv.Atoi(m[1])
	noError(t, err)
	return value
}

// Replication stops, users and rights change, and the backend dies. With delete_mode: immediate, the replica has no trace of
// what it has missed, and neither server keeps what users delete.
func TestFailoverRepeatsLateChanges(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"delayed", "immediate"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			testLateChanges(t, mode)
		})
	}
}

func testLateChanges(t *testing.T, mode string) {
	conf := append([]string{"delete_mode: " + mode, "expunge_mode: " + mode, "foolstupidclients: yes"}, replicateToBe2[2:]...)
	if mode == "delayed" {
		conf = append(conf, "conversations: yes")
	}
	users := []string{"hugo", "ida", "gone", "old", "new", "pat", "late", "twice", "ivo"}
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: users, NoPush: true,
		Conf: map[string][]string{"": conf, "be1": replicateToBe2[:2]}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.as(t, s.be1, "cyrus", "CREATE user.hugo", "CREATE user.hugo.Private", "CREATE user.ida", "CREATE user.gone", "CREATE user.old", "CREATE user.old.work",
		"SETQUOTA user.old (STORAGE 7000)", "CREATE user.pat", "CREATE user.pat.Pay", "SETACL user.pat.Pay ida lr", "CREATE user.pat.draft", "CREATE user.pat.junk",
		"CREATE user.pat.lists", "CREATE user.twice", "CREATE user.ivo", "CREATE notices", "SETACL notices anyone lrswipte")
	s.refused(t, "has none of the", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	for _, m := range [][2]string{{"hugo", "INBOX"}, {"hugo", "INBOX.Private"}, {"gone", "INBOX"}, {"ivo", "INBOX"}, {"old", "INBOX"}, {"old", "INBOX.work"},
		{"pat", "INBOX"}, {"pat", "INBOX.Pay"}, {"pat", "INBOX.draft"}, {"pat", "INBOX.junk"}, {"pat", "INBOX.lists"}, {"pat", "notices"}} {
		s.put(t, s.be1, m[0], m[1], "early."+m[0]+"."+m[1])
	}
	s.as(t, s.be1, "pat", "SUBSCRIBE INBOX.draft")
	s.as(t, s.be1, "old", "SUBSCRIBE INBOX.work")
	s.replay(t)
	// The replica has this user's second inbox, but with immediate deletion nothing shows that.
	s.as(t, s.be1, "cyrus", "SETACL user.twice cyrus x", "DELETE user.twice", "CREATE user.twice")
	s.put(t, s.be1, "twice", "INBOX", "second")
	s.replay(t)

	s.put(t, s.be1, "pat", "INBOX.junk", "late.junk")
	// Cyrus 3.6 does not report an immediate deletion. The map learns of it from a frontend, or when the name is used again.
	_, err := s.viaFrontend(t, "cyrus", "SETACL user.hugo cyrus x", "DELETE user.hugo", "SETACL user.gone cyrus x", "DELETE user.gone")
	noError(t, err)
	_, err = s.viaFrontend(t, "pat", "DELETE INBOX.junk")
	noError(t, err)
	s.as(t, s.be1, "cyrus", "CREATE user.hugo", "SETACL user.ivo cyrus x", "DELETE user.ivo", "CREATE user.ivo",
		"RENAME user.old user.new", "CREATE user.late", "CREATE user.late.work", "SETQUOTA user.late (STORAGE 9000)")
	s.as(t, s.be1, "pat", "DELETEACL INBOX.Pay ida", "RENAME INBOX.draft INBOX.final")
	s.as(t, s.be1, "late", "SUBSCRIBE INBOX.work")
	for _, m := range [][2]string{{"hugo", "INBOX"}, {"new", "INBOX"}, {"pat", "INBOX"}, {"pat", "notices"}, {"late", "INBOX.work"}} {
		s.put(t, s.be1, m[0], m[1], "late."+m[0]+"."+m[1])
	}
	for _, user := range []string{"ida", "pat"} {
		_, err := (mailuser.User{Name: user}).Sieve(s.be1.Addr(cyrus.SievePort), `PUTSCRIPT "mine" "keep;"`, `SETACTIVE "mine"`)
		noError(t, err)
	}
	lateUID, lateModSeq := s.statusItem(t, s.be1, "pat", "INBOX", "UIDNEXT"), s.statusItem(t, s.be1, "pat", "INBOX", "HIGHESTMODSEQ")
	s.be1.Kill()
	s.refused(t, "where no user reaches them: user.hugo", "backend", "fail-over", s.be1.Server, "--is-off")
	s.refused(t, "will stay unavailable", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.reconcile(t, s.be2)
	s.AwaitEqual(t)

	unchanged := func() {
		t.Helper()
		s.wantNoAccess(t, "hugo", "INBOX.Private")
		s.wantNoAccess(t, "ida", "user.pat.Pay")
		s.wantNoAccess(t, "pat", "INBOX.draft")
		s.wantNoAccess(t, "pat", "INBOX.junk")
		s.deliver(t, "gone", "bounced", 550)
		s.deliver(t, "old", "bounced", 550)
		s.wantMail(t, "new", "INBOX.work", "early.old.INBOX.work")
		s.wantMail(t, "pat", "INBOX.final", "early.pat.INBOX.draft")
		s.wantNoConflicts(t)
	}
	unchanged()
	s.wantNoAccess(t, "hugo", "INBOX")
	s.wantNoAccess(t, "ivo", "INBOX")
	s.deliver(t, "hugo", "deferred", 451)
	s.wantMail(t, "new", "INBOX", "early.old.INBOX")
	wantIn(t, s.as(t, s.be2, "new", "GETQUOTAROOT INBOX"), "7000")
	wantIn(t, s.as(t, s.be2, "pat", `LSUB "" **`), "INBOX.final")
	if mode == "delayed" {
		s.wantMail(t, "twice", "INBOX", "second")
	}
	if uid, modSeq := s.statusItem(t, s.be2, "pat", "INBOX", "UIDNEXT"), s.statusItem(t, s.be2, "pat", "INBOX", "HIGHESTMODSEQ"); uid < lateUID || modSeq < lateModSeq {
		t.Errorf(safety.Violation+"the replica continues with UID %d and mod-sequence %d, but the backend had reached %d and %d", uid, modSeq, lateUID, lateModSeq)
	}
	if uid := s.statusItem(t, s.be2, "pat", "notices", "UIDNEXT"); uid != 2+cyrussync.UIDGap {
		t.Errorf("the shared mailbox continues with UID %d", uid)
	}
	if _, err := (mailuser.User{Name: "ida"}).Sieve(s.Addr("f1", "sieve"), "LISTSCRIPTS"); err != nil {
		t.Errorf("ManageSieve for a user whose #sieve the replica lacks: %v", err)
	}

	empty := func(user, mailbox string) {
		s.as(t, s.be2, user, "SELECT "+mailbox, `STORE 1:* +FLAGS \Deleted`, "CLOSE")
	}
	empty("pat", "INBOX")
	s.as(t, s.be2, "pat", "DELETE INBOX.lists")
	noError(t, s.be1.Start())
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	s.AwaitEqual(t)
	unchanged()
	s.wantMail(t, "hugo", "INBOX", "late.hugo.INBOX")
	s.wantMail(t, "ivo", "INBOX")
	s.wantMail(t, "twice", "INBOX", "second")
	s.wantMail(t, "new", "INBOX", "early.old.INBOX", "late.new.INBOX")
	s.wantMail(t, "pat", "INBOX", "late.pat.INBOX")
	s.wantMail(t, "pat", "notices", "early.pat.notices", "late.pat.notices")
	s.wantNoAccess(t, "pat", "INBOX.lists")
	s.wantMail(t, "late", "INBOX.work", "late.late.INBOX.work")
	wantIn(t, s.as(t, s.be2, "late", `LSUB "" **`, "GETQUOTAROOT INBOX"), "INBOX.work", "9000")
	for _, user := range []string{"ida", "pat"} {
		scripts, err := mailuser.User{Name: user}.Sieve(s.Addr("f1", "sieve"), "LISTSCRIPTS")
		noError(t, err)
		wantIn(t, scripts, `"mine" ACTIVE`)
	}

	emptied := [][2]string{{"pat", "INBOX"}, {"pat", "notices"}, {"hugo", "INBOX"}, {"late", "INBOX.work"}}
	for _, m := range emptied {
		empty(m[0], m[1])
	}
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	for _, m := range emptied {
		s.wantMail(t, m[0], m[1])
	}
}

// reconcile compares a backend with the map now. The check also has findings that do not matter here.
func (s *pairSite) reconcile(t *testing.T, n *cyrus.Node) {
	t.Helper()
	out, err := s.Murderctl(t.Context(), s.at, "backend", "check", n.Server)
	wantIn(t, fmt.Sprint(string(out), err), "compared with the map")
	s.AwaitEqual(t)
}

// withUIDGap returns what a failover makes of a picture.
func withUIDGap(before mailuser.Picture) mailuser.Picture {
	after, counter := mailuser.Picture{}, regexp.MustCompile(`(UIDNEXT|HIGHESTMODSEQ) \d+`)
	for fact, value := range before {
		after[fact] = counter.ReplaceAllStringFunc(value, func(item string) string {
			name, number, _ := strings.Cut(item, " ")
			n, _ := strconv.Atoi(number) // digits
			return fmt.Sprint(name, " ", n+cyrussync.UIDGap)
		})
	}
	return after
}

func wantIn(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}
