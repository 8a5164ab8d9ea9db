package csync

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestOmitMailboxes(t *testing.T) {
	const gone = "* MAILBOX %(UNIQUEID id MBOXNAME gone LAST_UID 1)\r\n"
	annotated := func(name, value string) string {
		return fmt.Sprintf("* MAILBOX %%(UNIQUEID id MBOXNAME %s ANNOTATIONS (%%(VALUE {%d+}\r\n%s)))\r\n", name, len(value), value)
	}
	var stream, want string
	for _, line := range []struct {
		text string
		kept bool
	}{
		{gone, false},
		{"* MAILBOX %(UNIQUEID other MBOXNAME gone)\r\n", true},
		{annotated("{4+}\r\ngone", "\r\nOK\r\n"), false},
		{annotated("kept", strings.Repeat(gone, 100)), true},
		{annotated(`"gone"`, strings.Repeat("x", 3*maxLine)), false},
		{"* QUOTA %(ROOT gone)\r\n", true},
		{"OK success\r\n", true},
	} {
		stream += line.text
		if line.kept {
			want += line.text
		}
	}

	r := Replica{Conn: &Conn{in: bufio.NewReader(iotest.OneByteReader(strings.NewReader(stream)))}}
	r.OmitMailboxes(func(name, id string) bool { return name == "gone" && id == "id" })
	got, err := io.ReadAll(r)
	if err != nil || string(got) != want {
		t.Errorf("got %q, %v", got, err)
	}
}
