package relay

import (
	"fmt"
	"slices"
	"testing"

	"murder/internal/csync"
	"murder/test/kit/seed"
)

// Neither a message's text nor the size of the reads may change which command counts as accepted.
func FuzzDialogue(f *testing.F) {
	seed.Corpus(f, 100, "{}+%()\r\n 9", "\r\nOK success\r\n", "\r\nAPPLY UNUSER lee\r\n* Fatal error {5+}\r\n", "a")

	f.Fuzz(func(t *testing.T, text []byte) {
		var d dialogue
		size := 1 + len(text)%50
		for _, c := range []struct{ kind, args string }{
			{"APPLY RESERVE", "%(PARTITION p MBOXNAME (user.kim) GUID (1))"},
			{"APPLY MESSAGE", fmt.Sprintf("(%%{p %040d %d}\r\n%s)", 1, len(text), text)},
		} {
			var sent, confirmed []csync.Request
			for piece := range slices.Chunk([]byte(c.kind+" "+c.args+"\r\n"), size) {
				sent = append(sent, d.sent(piece, start)...)
			}
			for piece := range slices.Chunk(fmt.Appendf(nil, "* X {%d+}\r\n%s\r\nOK\r\n", len(text), text), size) {
				if d.idle() {
					t.Fatal("the command has ended before its response")
				}
				if accepted, _ := d.received(piece, start); accepted.Kind != "" {
					confirmed = append(confirmed, accepted)
				}
			}

			want := []csync.Request{{Kind: c.kind, Mailbox: "user.kim", Partition: "p"}}
			if !slices.Equal(sent, want) || !slices.Equal(confirmed, want) || d.refused() != nil {
				t.Fatalf("sent %+v, confirmed %+v, refused %+v", sent, confirmed, d.refused())
			}
		}
	})
}
