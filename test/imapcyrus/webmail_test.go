//go:build cyrus

package imapcyrus

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const snappyStatus = "STATUS INBOX (MESSAGES UNSEEN UIDNEXT UIDVALIDITY HIGHESTMODSEQ SIZE MAILBOXID)"

// webmailClicks has the commands between login and LOGOUT of each client's most common actions.
var webmailClicks = []struct {
	client, user string
	clicks       [][]string
}{
	// Recorded from Horde_Imap_Client 2.30.6 with a cache, which Nextcloud Mail uses too.
	{"Horde", "anna", [][]string{
		{"ENABLE QRESYNC", `LIST () "" (*) RETURN (SUBSCRIBED SPECIAL-USE)`, "STATUS INBOX (MESSAGES RECENT UIDNEXT UIDVALIDITY UNSEEN)"},
		{"ENABLE QRESYNC", "STATUS INBOX (MESSAGES UIDNEXT UIDVALIDITY HIGHESTMODSEQ)", "EXAMINE INBOX",
			"UID SORT RETURN (ALL COUNT) (DATE) US-ASCII ALL", "UID FETCH 1:2 (ENVELOPE FLAGS)"},
		{"ENABLE QRESYNC", "EXAMINE INBOX", "UID FETCH 1 (BODYSTRUCTURE BODY.PEEK[])"},
		{"ENABLE QRESYNC", "SELECT INBOX", `UID STORE 1 +FLAGS \Seen`},
	}},
	// Recorded from SnappyMail's library MailSo, with fewer FETCH items.
	{"SnappyMail", "berta", [][]string{
		{`GETMETADATA (DEPTH infinity) "*" ("/shared" "/private")`,
			`LIST "" "*" RETURN (SUBSCRIBED SPECIAL-USE STATUS (MESSAGES UNSEEN UIDNEXT UIDVALIDITY HIGHESTMODSEQ SIZE MAILBOXID))`},
		{snappyStatus, "SELECT INBOX", "UID SORT (REVERSE DATE) UTF-8 UNDELETED", "UID FETCH 1:2 (UID RFC822.SIZE INTERNALDATE FLAGS BODYSTRUCTURE)"},
		{"EXAMINE INBOX", "UID FETCH 1 (UID RFC822.SIZE BODYSTRUCTURE EMAILID THREADID)"},
		{"SELECT INBOX", `UID STORE 1 +FLAGS.SILENT (\Seen)`, "UNSELECT", snappyStatus, "SELECT INBOX"},
		{snappyStatus, "SELECT INBOX", "UID FETCH 1 (UID RFC822.SIZE FLAGS EMAILID THREADID)"},
	}},
	// From SOGo's source: the message list and its refresh (UIxMailListActions.m), and davCollectionTag (SOGoMailFolder.m).
	{"SOGo", "carla", [][]string{
		{`LIST "" "*"`, `LSUB "" "*"`, "STATUS INBOX (UNSEEN)"},
		{"SELECT INBOX", "UID SORT (REVERSE ARRIVAL) UTF-8 (NOT DELETED)", "ENABLE QRESYNC", "UNSELECT", "SELECT INBOX",
			"UID FETCH 1:2 (FLAGS ENVELOPE BODYSTRUCTURE RFC822.SIZE)", "UID SEARCH (UNSEEN NOT DELETED)", "GETQUOTAROOT INBOX"},
		{"SELECT INBOX", "UID FETCH 1 (FLAGS ENVELOPE BODYSTRUCTURE RFC822.SIZE)", `UID STORE 1 +FLAGS (\Seen)`, `UID STORE 1 -FLAGS (\Seen)`},
		{"ENABLE QRESYNC", "UNSELECT", "SELECT INBOX", "UID FETCH 1:* (UID) (CHANGEDSINCE 1 VANISHED)"},
	}},
}

// Of 20 clicks at most two need a login at the backend, and each sees the extensions that it has enabled and no others.
func TestWebmailReuse(t *testing.T) {
	w := newWarmWorld(t)
	for _, c := range webmailClicks {
		direct(t, w.be1, c.user).append("INBOX", message("one"), message("two"))
		eventually(t, "the backend has logged that login", func() bool { n, _ := w.seen(t, w.be1, c.user); return n > 0 })
		// On a busy machine a backend may respond too late for its connection to be kept.
		for end := time.Now().Add(time.Minute); ; {
			before, known := w.seen(t, w.be1, c.user)
			for i := range 20 {
				click := c.clicks[i%len(c.clicks)]
				said := w.visit(t, w.f1, c.user, append(slices.Clone(click), "SELECT INBOX", `STORE 2 FLAGS ($Seen`+strings.Repeat("x", i%2)+")")...)
				sent := strings.Join(click, " ")
				enabled := strings.Contains(sent, "QRESYNC") || strings.Contains(sent, "MODSEQ")
				if got := has(t, said[len(said)-5:], "* 2 FETCH ..."); strings.Contains(got, "MODSEQ") != enabled {
					t.Errorf("%s: after %q: %s", c.client, click, got)
				}
				hasNot(t, said, "NO ...")
			}
			eventually(t, "the backend has logged the sessions", func() bool { _, n := w.seen(t, w.be1, c.user); return n >= known+20 })
			logins, _ := w.seen(t, w.be1, c.user)
			t.Logf("%s: %d of 20 sessions needed no login", c.client, 20-(logins-before))
			if logins-before <= 2 {
				break
			}
			if time.Now().After(end) {
				t.Fatalf("%s: too few connections are reused", c.client)
			}
		}
	}
	t.Run("mailbox ID", w.mailboxID)
	t.Run("hung backend", w.hung)
}

// With SIGSTOP on the backend of a shared folder, a user elsewhere keeps all folders and their own mail. The times are checked
// in proxy/imap, in virtual time.
func (w *warmWorld) hung(t *testing.T) {
	const team, list = `"Shared Folders/team"`, `LIST "" * RETURN (SPECIAL-USE STATUS (MESSAGES))`
	admin := direct(t, w.be2, "cyrus")
	admin.ok("CREATE team")
	admin.ok("SETACL team anyone lrs")
	reader, lister := dial(t, w.f1, "dora"), dial(t, w.f1, "dora")
	reader.ok("SELECT %s", team)
	has(t, lister.ok(list), "* STATUS "+team+" ...")
	if err := w.be2.Pause(); err != nil {
		t.Fatal(err)
	}
	defer w.be2.Resume()
	timed := func(c *client, want, command string) []string {
		began := time.Now()
		defer func() { t.Logf("%s: %v", command, time.Since(began).Round(time.Millisecond)) }()
		return c.do(want, "%s", command)
	}
	hasNot(t, timed(lister, "OK ...", `LIST (SPECIAL-USE) "" *`), "...UNAVAILABLE...")
	timed(reader, "OK ...", "SELECT INBOX")
	for _, c := range []*client{lister, lister, dial(t, w.f1, "dora")} {
		lines := timed(c, "OK ...", list)
		has(t, lines, "* LIST ... "+team)
		has(t, lines, "* STATUS INBOX ...")
		has(t, lines, "* NO [UNAVAILABLE] ...")
	}
	timed(reader, "NO [UNAVAILABLE] ...", "SELECT "+team)
	if err := w.be2.Resume(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the shared folder is back", func() bool { _, err := reader.OK("SELECT %s", team); return err == nil })
}
