package queue

import (
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/seed"
)

func TestOwners(t *testing.T) {
	for line, want := range map[string][2]mbox.UserID{
		`MAILBOX example.org!user.a^b.Sent`:                     {"a.b@example.org", "a.b@example.org"},
		`SEEN a.b@example.org user.c`:                           {"a.b@example.org", "a.b@example.org"},
		`RENAME "x.org!user.a.b c" x.org!DELETED.user.a.b.5F00`: {"a@x.org", "a@x.org"},
		`DOUBLEMAILBOX user.a "news.\{1\}"`:                     {"", ""},
		`UNMAILBOX DELETED.news.5F00`:                           {"", ""},
		`ANNOTATION ""`:                                         {"", ""},
		`QUOTA user.a.100%*`:                                    {"a", "a"},
	} {
		if got := entry(t, line).Owners; got != want {
			t.Errorf("%s: got %q", line, got)
		}
	}
}

// A full disk leaves part of a line. An open quotation would hide the end of a batch from Cyrus.
func TestGarbledLines(t *testing.T) {
	for _, line := range []string{"", "MAILB", `MAILBOX "user.a b`, `MAILBOX "user.aMAILBOX "user.b c"`, "MAILBOX a b c", "MAILBOX {9}", "MAILBOX \x00\x00"} {
		if e, err := Parse(line, mbox.Namespace{}); err == nil {
			t.Errorf("%q: got %+v", line, e)
		}
	}
}

func TestCallersNamesStayNames(t *testing.T) {
	const alphabet = "ab.^!@ \t\"\\{}()%*~+\r\n\x00\xc3"
	random := seed.Rand(t)
	for range 20_000 {
		name := []byte("user.")
		for range random.IntN(8) {
			name = append(name, alphabet[random.IntN(len(alphabet))])
		}

		line := Line(mbox.Stored{Mailbox: mbox.Name(name)}, mbox.Namespace{})
		if valid := mbox.Name(name).Validate() == nil; valid != (line != "") {
			t.Fatalf("%q gives %q", name, line)
		}
		if line != "" && entry(t, "APPEND"+line[len("MAILBOX"):]).Appended != mbox.Name(name) {
			t.Fatalf("%q does not survive %q", name, line)
		}
	}
}
