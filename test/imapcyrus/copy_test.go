//go:build cyrus

package imapcyrus

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
)

// copyFolders selects a new folder of erin's on be1, and creates a shared one on be2, where she lacks the right to annotate.
func copyFolders(t *testing.T, name string) (erin *client, target string) {
	admin := direct(t, world.Be2, "cyrus")
	admin.ok("CREATE %s", name)
	admin.ok("SETACL %s erin lrswipte", name)
	t.Cleanup(func() {
		admin.ok("SETACL %s cyrus x", name)
		admin.ok("DELETE %s", name)
	})

	erin = at(t, "erin")
	erin.Patience = 5 * time.Minute
	erin.ok("CREATE %s", name)
	erin.ok("SELECT %s", name)
	t.Cleanup(func() {
		erin.ok("UNSELECT")
		erin.ok("DELETE %s", name)
	})
	return erin, `"Shared Folders/` + name + `"`
}

func TestCopyKeepsAnnotations(t *testing.T) {
	e, target := copyFolders(t, "annotated")
	values := []string{"note", "NIL", "Grüße \"(\\\r\nBODY[] {3}", "a\x00b", "", "a\tb\x01\x7f", "ends {1}", "100%\r", strings.Repeat("long", 20_000)}
	for i, value := range values {
		e.append("annotated", message(fmt.Sprint("note", i)))
		e.ok("STORE %d ANNOTATION (/comment (value.shared {%d+}\r\n%s value.priv \"mine\") /altsubject (value.priv \"other\"))", i+1, len(value), value)
	}
	e.append("annotated", message("plain"))
	e.ok(`STORE 2 +FLAGS (\Seen \Answered)`)
	contents := func(mailbox string) []string {
		e.ok("SELECT %s", mailbox) // clears \Recent
		e.ok("UNSELECT")
		e.ok("EXAMINE %s", mailbox)
		return e.ok("FETCH 1:* (FLAGS INTERNALDATE EMAILID ANNOTATION ((/comment /altsubject) value) BODY.PEEK[])")
	}
	want := contents("annotated")
	has(t, want, `...value.shared "note"...`)

	e.ok("COPY 1:3 %s", target)
	e.ok("SELECT annotated")
	e.ok("UID MOVE 4:* %s", target)
	if got := contents(target); !slices.Equal(got, want) {
		t.Errorf("got  %.400q\nwant %.400q", got, want)
	}
}

func TestCopyManyMessages(t *testing.T) {
	harness.Long(t)
	e, target := copyFolders(t, "many")
	e.append("many", message("many"))
	for n := 1; n < 10_001; n *= 2 {
		e.ok("COPY 1:%d many", min(n, 10_001-n))
		e.ok("NOOP")
	}

	e.do("OK [COPYUID ... 1:10001 1:10001]...", "COPY 1:10001 %s", target)
	has(t, e.ok("STATUS %s (MESSAGES)", target), "...(MESSAGES 10001)")
}

// Cyrus delivers a message with a space in a header name, but refuses to append it.
func TestCopyOfMalformedMessage(t *testing.T) {
	e, target := copyFolders(t, "malformed")
	e.ok("SETACL malformed anyone p")
	e.append("malformed", message("before"))
	mta, err := lmtpline.Dial(world.Cluster.Addr("f1", "lmtp"))
	if err != nil {
		t.Fatal(err)
	}
	defer mta.Close()
	replies, err := mta.Deliver("From: a@example.com\r\nSubject : x\r\n\r\nbody\r\n", "erin+malformed")
	if err != nil || replies[0].Code != 250 {
		t.Fatal(replies, err)
	}
	e.append("malformed", message("after"))

	e.do("NO ...invalid header", "MOVE 1:3 %s", target)
	has(t, e.ok("SEARCH UNDELETED"), "* SEARCH 1 2 3")
	has(t, e.ok("STATUS %s (MESSAGES)", target), "...(MESSAGES 0)")
	e.ok("MOVE 1,3 %s", target)
}

// A part that the user may not read is a bad URL, not an outage of the home backend.
func TestCatenateOfUnreadablePart(t *testing.T) {
	e, target := copyFolders(t, "unreadable")
	e.ok("CREATE locked")
	defer e.ok("DELETE locked")
	e.append("locked", message("locked"))
	e.ok("SETACL locked erin -r")

	e.do("NO [BADURL ...", `APPEND %s CATENATE (URL "/locked/;UID=1")`, target)
}
