package cyrusadmin

import (
	"bufio"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/imapclient/imaptest"
	"murder/internal/mbox"
)

const fullMailbox = "%(UNIQUEID x1 MBOXNAME {10}\r\nuser.a (b) MBOXTYPE e PARTITION second ACL \"a\\\\b\tlrs\t\" OPTIONS \"\" " +
	"ANNOTATIONS (%(ENTRY /comment VALUE {4+}\r\n)\r\n( USERID NIL)) USERFLAGS () RECORD (" +
	"%(UID 1 FLAGS (\\Seen \\Expunged) INTERNALDATE 30 GUID aa) %(UID 2 FLAGS () INTERNALDATE 20 GUID bb)))"

func TestMessages(t *testing.T) {
	c := New(imaptest.Connect(t, "TAG SYNCGET FULLMAILBOX \"user.a (b)\"\r\n", "* MAILBOX "+fullMailbox+"\r\nTAG OK success\r\n"), mbox.Namespace{})
	defer c.conn.Net.Close()
	var messages []Message
	m, err := c.Messages(t.Context(), "user.a (b)", func(m Message) { messages = append(messages, m) })
	if want := (Mailbox{Name: "user.a (b)", Partition: "second", ACL: "a\\b\tlrs\t", UniqueID: "x1"}); err != nil || m != want {
		t.Errorf("got %+v, %v; want %+v", m, err, want)
	}
	if want := []Message{{"bb", time.Unix(20, 0).UTC()}}; !slices.Equal(messages, want) {
		t.Errorf("got %v, want %v", messages, want)
	}
}

// A truncated response is an error, never a shorter list of messages. A corrupt one never hangs or panics.
func TestBrokenDlist(t *testing.T) {
	read := func(text string) error {
		_, err := readMailbox(&dlist{in: bufio.NewReader(strings.NewReader(text))}, func(Message) {})
		return err
	}
	for n := range len(fullMailbox) {
		if read(fullMailbox[:n]) == nil {
			t.Errorf("accepted %q", fullMailbox[:n])
		}
	}
	if read("%(A "+strings.Repeat("(", 100)+strings.Repeat(")", 101)) == nil {
		t.Error("accepted 100 nested lists")
	}
	const syntax = "(){}%\"\\ \r\n9~"
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		text := []byte(fullMailbox)
		text[r.IntN(len(text))] = syntax[r.IntN(len(syntax))]
		_ = read(string(text)) // either result is possible
	}
}

// Every internal name is among the readings of its external name.
func TestNamingRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	parts := []string{"user", "j^d", "a b", "me@home", "INBOX", "#sieve", "DELETED", "&APw-", "*", "@"}
	for i := range 2000 {
		words := make([]string, 1+r.IntN(4))
		for j := range words {
			words[j] = parts[r.IntN(len(parts))]
		}
		name := mbox.Name([]string{"", "example.org!"}[r.IntN(2)] + strings.Join(words, "."))
		n := Naming{ns: mbox.Namespace{Dot: i%2 == 0}}
		if got := n.Internal(n.External(name)); !slices.Contains(got, name) {
			t.Fatalf("%q is listed as %q, which is read as %q", name, n.External(name), got)
		}
	}
}
