package cyrusadmin

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"murder/internal/imapclient"
	"murder/test/kit/seed"
)

const dlistSyntax = "(){}%\"\\ \r\n09~+"

func dlistOf(text []byte) *dlist { return &dlist{in: bufio.NewReader(bytes.NewReader(text))} }

// FuzzDlist checks that what copy passes on to a backend is exactly one value, which copies to itself. Otherwise data from
// one server could become a command on another.
func FuzzDlist(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 2))
	var values []string
	for range 40 {
		printed, _ := randomValue(r, 3)
		values = append(values, printed+" END\r\n")
	}
	values = append(values, strings.Repeat("(", 100), "{99999999999}\r\n", "~{1}\r\n\x00 ", "%(A)", "%(UNIQUEID u LASTREAD 1 LASTUID 2 LASTCHANGE 3 SEENUIDS 1:2)")
	seed.Corpus(f, 400, dlistSyntax, values...)
	f.Fuzz(func(t *testing.T, text []byte) {
		_ = dlistOf(text).skip() // these may fail, but not panic or hang
		_, _ = readSeen(dlistOf(text))
		_, _ = readMailbox(dlistOf(text), func(Message) {})

		sent, err := dlistOf(text).copy(nil)
		slowly, slowErr := (&dlist{in: bufio.NewReader(iotest.OneByteReader(bytes.NewReader(text)))}).copy(nil)
		if (err == nil) != (slowErr == nil) || err == nil && !bytes.Equal(sent, slowly) {
			t.Fatalf("%q is copied as %q, %v, but byte by byte as %q, %v", text, sent, err, slowly, slowErr)
		}
		if err != nil {
			if !errors.Is(err, imapclient.ErrProtocol) {
				t.Fatalf("%q: %v is not a protocol error", text, err)
			}
			return
		}
		d := dlistOf(fmt.Appendf(nil, "%s END\r\n", sent))
		if again, err := d.copy(nil); err != nil || !bytes.Equal(again, sent) || d.expect("END") != nil {
			t.Fatalf("%q is copied as %q, and that as %q, %v", text, sent, again, err)
		}
	})
}

// FuzzFolder checks that a folder that was read is sent on with the same state and messages.
func FuzzFolder(f *testing.F) {
	const record = `%(UID 3 MODSEQ 9 FLAGS (\Seen $x) INTERNALDATE 5 SIZE 7 GUID 0123456789abcdef0123456789abcdef01234567 ANNOTATIONS (%(ENTRY /c USERID "" VALUE {2}` + "\r\nhi)))"
	seed.Corpus(f, 400, dlistSyntax,
		"* MAILBOX %(UNIQUEID u MBOXNAME {6}\r\na \"b\"c MBOXTYPE c SYNC_CRC 4294967295 LAST_UID 8 HIGHESTMODSEQ 9 XCONVMODSEQ 3 RECORD ("+record+"))",
		`* MAILBOX %(UNIQUEID u MBOXNAME user.a ACL "a	lr	" PARTITION default ANNOTATIONS (%(ENTRY /x USERID a VALUE NIL)) RECORD ())`)
	f.Add([]byte("* MAILBOX %({2\n0 0 0 0 RECORD())")) // a key that is no atom
	f.Fuzz(func(t *testing.T, text []byte) {
		folder, records, err := readFolder(text)
		if err != nil {
			return
		}
		folder.Annotations()
		sent := folder.appendTo([]byte("* MAILBOX "), records)
		if folder2, records2, err := readFolder(sent); err != nil || !reflect.DeepEqual(folder, folder2) || !reflect.DeepEqual(records, records2) {
			t.Fatalf("%q is sent as %q, %v", text, sent, err)
		}
	})
}
