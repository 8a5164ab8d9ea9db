package csync

import (
	"io"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestNILIsRepairedInAnyPieces(t *testing.T) {
	// A backtick stands for a quote that must be added, and ~ for a user who must be replaced.
	lines := []string{
		"APPLY MAILBOX %(USERFLAGS (`NIL`) RECORD (%(FLAGS (\\Seen `NIL` aNIL nil NoN NNIL NILS) VALUE NIL)))\r\n",
		"* MAILBOX %(ACL " + strings.Repeat("x", 2*maxTail-20) + " FLAGS (N \"NIL\") PARTITION NIL FLAGS ())\r\n",
		`GET MAILBOXES (NIL "a\" FLAGS (NIL)" "\\" FLAGS NIL)` + "\r\n",
		"APPLY MAILBOX %(VALUE {14+}\r\nFLAGS (NIL)\r\n\" FLAGS (`NIL`))\r\n",
		"APPLY MESSAGE (%{default " + strings.Repeat("a", 40) + " 16}\r\nFLAGS (NIL){9}\r\n)\r\n",
		`APPLY MAILBOX %(ANNOTATIONS (%(ENTRY /a USERID ~ MODSEQ 0 VALUE " USERID NIL ") %(ENTRY /a USERID NILS VALUE NIL)))` + "\r\n",
		"NO an odd \" in a text\r\n",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var text strings.Builder
		for range 5 {
			text.WriteString(lines[random.IntN(len(lines))])
		}
		var pieces []io.Reader
		for rest, limit := strings.NewReplacer("`", "", "~", "NIL").Replace(text.String()), 1<<random.IntN(11); rest != ""; {
			n := min(len(rest), 1+random.IntN(limit))
			pieces, rest = append(pieces, strings.NewReader(rest[:n])), rest[n:]
		}

		got, err := io.ReadAll(&nilRepairer{in: io.MultiReader(pieces...), noUser: ownerToken})
		if want := strings.NewReplacer("`", `"`, "~", `"[.OwNeR.]"`).Replace(text.String()); err != nil || string(got) != want {
			t.Fatalf("got %q, %v; want %q", got, err, want)
		}
	}
}
