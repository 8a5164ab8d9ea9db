package csync

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

var guid = strings.Repeat("0a", 20)

var requests = map[string]Request{
	"NOOP":                              {Kind: "NOOP"},
	"GET USER 12}":                      {Kind: "GET USER", User: "12}"},
	"GET MAILBOXES (user.kim user.lee)": {Kind: "GET MAILBOXES", Mailbox: "user.kim"},
	`APPLY LOCAL_UNMAILBOX "all staff"`: {Kind: "APPLY UNMAILBOX", Mailbox: "all staff"},

	"APPLY SUB %(USERID kim MBOXNAME {4+}\r\na\"%b)": {Kind: "APPLY SUB", User: "kim", Mailbox: `a"%b`},

	"APPLY MESSAGE (%{extra " + guid + " 6}\r\nNOOP\r\n)": {Kind: "APPLY MESSAGE", Partition: "extra"},

	`APPLY LOCAL_MAILBOX %(UNIQUEID 1 MBOXNAME "a PARTITION b" PARTITION extra RECORD (%(USERID x)))`: {
		UniqueID: "1", Kind: "APPLY MAILBOX", Mailbox: "a PARTITION b", Partition: "extra"},
}

func TestRequest(t *testing.T) {
	for command, want := range requests {
		lines := new(Scanner).Scan([]byte(command + "\r\n"))
		if len(lines) != 1 || lines[0].Request() != want {
			t.Errorf("%q: got %+v, want one line with %+v", command, lines, want)
		}
	}
}

// Whatever a message contains, and however the stream is split, the same lines are found.
func TestScanFindsTheLines(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	contents := []string{"", "NOOP\r\n", "{5+}\r\n", "\n", "}", "OK success\r\n"}
	for range 200 {
		var stream []byte
		var want, got []Line
		for range 1 + r.IntN(4) {
			line, literals := "APPLY X "+strings.Repeat("y", r.IntN(2*maxHead)), 0
			for range r.IntN(3) {
				content := strings.Repeat(contents[r.IntN(len(contents))], r.IntN(99))
				line += fmt.Sprintf([]string{" {%d+}", " {%d}", " %%{default " + guid + " %d}"}[r.IntN(3)], len(content)) + "\r\n" + content
				literals += len(content)
			}
			line += "\r\n"
			stream = append(stream, line...)
			want = append(want, Line{strings.TrimRight(line[:min(len(line), maxHead)], "\r\n"), int64(len(line) - literals)})
		}

		var s Scanner
		for chunk := range slices.Chunk(stream, 1<<r.IntN(13)) {
			got = append(got, s.Scan(chunk)...)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%q:\ngot  %+v\nwant %+v", stream, got, want)
		}
	}
}

func FuzzScan(f *testing.F) {
	for command := range requests {
		for n := 0; n < len(command); n += 3 {
			f.Add(command[:n] + "\r\n")
		}
	}
	f.Fuzz(func(t *testing.T, input string) {
		for _, line := range new(Scanner).Scan([]byte(input)) {
			if r := line.Request(); len(r.Mailbox)+len(r.User)+len(r.Partition) > len(line.Head) || len(line.Head) > maxHead {
				t.Errorf("%+v from %+v", r, line)
			}
		}
	})
}
