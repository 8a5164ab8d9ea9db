package csync

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"

	"murder/test/kit/seed"
)

// Users choose the values of annotations, which must not decide what is omitted.
func FuzzOmitMailboxes(f *testing.F) {
	seed.Corpus(f, 100, "{}+%()\r\n 9", "\r\n* MAILBOX %(UNIQUEID id MBOXNAME gone)\r\nOK\r\n", "a {5+}\r\n",
		strings.Repeat("x", maxHead))

	f.Fuzz(func(t *testing.T, value []byte) {
		filter := func(stream string, omitted string) string {
			r := Replica{Conn: &Conn{in: bufio.NewReaderSize(strings.NewReader(stream), 16+len(value)%64)}}
			r.OmitMailboxes(func(name, _ string) bool { return name == omitted })
			got, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			return string(got)
		}
		line := func(name string) string {
			const format = "* MAILBOX %%(UNIQUEID id MBOXNAME %s ANNOTATIONS (%%(VALUE {%d+}\r\n%s)))\r\n"
			return fmt.Sprintf(format, name, len(value), value)
		}

		if got := filter(line("a")+line("gone")+line("b"), "gone"); got != line("a")+line("b") {
			t.Errorf("got %q", got)
		}
		if got := filter(string(value), ""); !strings.HasPrefix(string(value), got) {
			t.Errorf("a malformed response became %q", got)
		}
	})
}
