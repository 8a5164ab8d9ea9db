//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// Jane takes messages from a shared mailbox on another backend, where b0 has private notes, to a protected pair.
func TestMoveCarriesPrivateAnnotations(t *testing.T) {
	t.Parallel()
	s := startBulkSite(t)
	s.as(t, s.other, "cyrus", "CREATE team", "SETACL team anyone lrswipte")
	s.as(t, s.be1, "cyrus", "CREATE filed", "SETACL filed anyone lrswipte", "CREATE dropbox", "SETACL dropbox anyone li", "SETACL dropbox b0 lr")
	const many = 800 // a MOVE in parts
	twin := mailuser.Message("twin", 500)
	for range 6 {
		s.as(t, s.other, "b0", fmt.Sprintf("APPEND team {%d+}\r\n%s", len(twin), twin))
	}
	s.fill(t, s.other, "b0", "team", many)
	note := func(uid int) string { return fmt.Sprintf(`secret %d (with "quotes")`, uid) } // Cyrus returns it as a literal
	for _, uid := range []int{1, 3, 4, 5, 6, 7, 6 + many} {
		s.as(t, s.other, "b0", "SELECT team", fmt.Sprintf("UID STORE %d ANNOTATION (/comment (value.priv %q))", uid, note(uid)))
	}
	s.as(t, s.other, "jane", "SELECT team", `UID STORE 1 ANNOTATION (/comment (value.priv "mine"))`, `UID STORE 1 +FLAGS (\Flagged)`)

	const fetchNote = "(FLAGS ANNOTATION (/comment value.priv))"
	wantNotes := func(n *cyrus.Node, mailbox string, originals map[int]int) {
		t.Helper()
		for uid, original := range originals {
			want := note(original)
			if original == 2 {
				want = "value.priv NIL"
			}
			got := s.as(t, n, "b0", "EXAMINE "+mailbox, fmt.Sprintf("UID FETCH %d %s", uid, fetchNote))
			if !strings.Contains(got, want) {
				t.Errorf("%s: UID %d in %s on %s lacks %s: %s", safety.Violation, uid, mailbox, n.Name, want, got)
			}
		}
	}

	jane := s.selectAsJane(t, "team")
	for _, command := range []string{"UID MOVE 1:3 filed", "UID MOVE 4 filed", "UID MOVE 5 dropbox", "UID MOVE 7:* filed"} {
		if lines, result := longCommand(t, jane, command); !strings.HasPrefix(result, "OK") || strings.Contains(strings.Join(lines, ""), "secret") {
			t.Fatalf("%s: %s %.300q", command, result, lines)
		}
	}
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		wantNotes(n, "filed", map[int]int{1: 1, 2: 2, 3: 3, 4: 4, 5: 7, 4 + many: 6 + many})
		wantNotes(n, "dropbox", map[int]int{1: 5})
		got := s.as(t, n, "jane", "EXAMINE filed", "UID FETCH 1:5 "+fetchNote)
		if wantIn(t, got, `value.priv "mine"`, `\Flagged`); strings.Contains(got, "secret") {
			t.Errorf("%s: jane reads another user's annotation: %s", safety.Violation, got)
		}
	}

	// The destination changes 8-bit headers, so there is no identical copy.
	eightBit := "Subject: Grüße\r\n\r\nbody\r\n"
	noError(t, s.other.Extend("munge8bit: no\n", ""))
	noError(t, s.other.Restart())
	s.as(t, s.other, "b0", fmt.Sprintf("APPEND team ANNOTATION (/comment (value.priv %q)) {%d+}\r\n%s", note(7+many), len(eightBit), eightBit))
	s.restartBackend(t, s.imapdConf+"munge8bit: yes\n")
	s.awaitProtected(t)
	jane = s.selectAsJane(t, "team")
	_, result := longCommand(t, jane, fmt.Sprintf("UID MOVE %d filed", 7+many))
	wantText(t, result, "NO [UNAVAILABLE] The messages were copied but not removed")
	wantNotes(s.other, "team", map[int]int{7 + many: 7 + many})
}

// The frontends are no administrators here. Without a leader, only a MOVE that could lose annotations is refused, and it leaves no copy.
func TestLeaderCarriesPrivateAnnotations(t *testing.T) {
	t.Parallel()
	const team, filed = `"Other Users/pat/team"`, `"Shared Folders/filed"`
	s := startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Users: []string{"pat", "sam.doe"}, NoPush: true, LeastRights: true, Unix: true})
	s.as(t, s.be1, "cyrus", "CREATE user/pat", "SETACL user/pat anyone p", "CREATE user/pat/team", "SETACL user/pat/team sam.doe lrnte", "CREATE user/sam.doe")
	s.as(t, s.be2, "cyrus", "CREATE filed", "SETACL filed anyone lrswi")
	s.fillAsPat(t, s.be1, "INBOX", 1)
	s.fillAsPat(t, s.be1, "team", 3)
	s.as(t, s.be1, "pat", "SELECT team", `STORE 1 ANNOTATION (/comment (value.priv "from the owner"))`)
	s.as(t, s.be1, "sam.doe", "SELECT "+team, `STORE 2 ANNOTATION (/comment (value.priv "from a guest"))`)
	s.AwaitEqual(t)

	moveFirst := func(user, folder string) *imapline.Conn {
		c := must[*imapline.Conn](t)(imapline.Login(s.Addr("f1", "imap"), user, "labpass"))
		t.Cleanup(func() { c.Close() })
		must[imapline.Reply](t)(c.OK("SELECT %s", folder))
		must[imapline.Reply](t)(c.OK("MOVE 1 %s", filed))
		return c
	}
	moveFirst("sam.doe", team)
	pat := moveFirst("pat", "team")
	wantText(t, s.as(t, s.be2, "pat", "EXAMINE "+filed, "FETCH 1 (ANNOTATION (/comment value.priv))"), "from the owner")
	wantText(t, s.as(t, s.be2, "sam.doe", "EXAMINE "+filed, "FETCH 2 (ANNOTATION (/comment value.priv))"), "from a guest")

	noError(t, s.Kill("c1"))
	_, result := longCommand(t, pat, "MOVE 1 "+filed)
	wantText(t, result, "NO [UNAVAILABLE] Other users' annotations")
	wantText(t, s.as(t, s.be2, "pat", "STATUS "+filed+" (MESSAGES)"), "MESSAGES 2")
	wantText(t, s.as(t, s.be1, "pat", "STATUS team (MESSAGES)"), "MESSAGES 1")

	must[imapline.Reply](t)(pat.OK("SELECT INBOX"))
	must[imapline.Reply](t)(pat.OK("MOVE 1 %s", filed))
}
