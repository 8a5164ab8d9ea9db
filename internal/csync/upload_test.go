package csync

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/seed"
)

type fixedPolicy struct {
	testSize int64
	source   string // has the first GUID, if set
	content  bytes.Buffer
}

func (p *fixedPolicy) Reserve(_ string, guids []string) Reservation {
	if p.source == "" {
		return Reservation{}
	}
	return Reservation{[]string{p.source}, guids[:1]}
}

func (p *fixedPolicy) Upload(File) (int64, io.Writer) { return p.testSize, &p.content }

// upload returns what the replica and the client receive.
func upload(p UploadPolicy, commands, responses string, pieceSize int) (sent, received string) {
	var out strings.Builder
	r := &Replica{Conn: &Conn{in: bufio.NewReader(strings.NewReader(responses))}}
	u := r.NewUploader(&out, p)
	for piece := range slices.Chunk([]byte(commands), pieceSize) {
		u.Write(piece)
	}
	u.release()
	u.out.Flush()
	rest, _ := io.ReadAll(r)
	return out.String(), string(rest)
}

func file(text []byte) string { return fmt.Sprintf("%%{p %s %d}\r\n%s", guid, len(text), text) }

// Neither the text of a message or name, nor the size of the reads, may change what is added.
func FuzzUploader(f *testing.F) {
	seed.Corpus(f, 200, "{}+%()\r\n 9", "a", applyMessage+file([]byte("ab"))+")\r\n", applyReserve+"p MBOXNAME (a) GUID (1))\r\n")
	fill, _ := io.ReadAll(io.LimitReader(filler{rand.NewChaCha8([32]byte{})}, 2000))
	if bytes.ContainsAny(fill, "\n{%") {
		f.Fatal("Cyrus would not skip the test file")
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		size := 1 + len(text)%50
		if sent, _ := upload(&fixedPolicy{}, string(text), "", size); sent != string(text) {
			t.Errorf("with nothing to add, %q became %q", text, sent)
		}

		literal := fmt.Sprintf("{%d+}\r\n%s", len(text), text)
		reserve, other := applyReserve+"p MBOXNAME ("+literal+") GUID (1 2))\r\n", "APPLY SIEVE "+literal+"\r\n"
		tested := applyMessage + file(fill) + " " + file(text)
		for _, c := range []struct{ commands, sent, responses, received string }{
			{other, other, "OK\r\n", "OK\r\n"},
			{other + reserve, other + applyReserve + "p MBOXNAME ({3+}\r\na b) GUID (1))\r\n" + reserve, "", ""},
			{reserve, "", "* MISSING (1)\r\nOK a\r\n* MISSING (1 2)\r\nOK b\r\n", "* MISSING (1 2)\r\nOK b\r\n"},
			{applyMessage + file(text) + " NIL " + file(text) + ")\r\n", tested + " NIL )\r\n" + tested + ")\r\n", "OK a\r\nOK b\r\n", "OK b\r\n"},
			{applyMessage + file(text) + " " + file(text) + ")\r\n", "", "BAD a\r\n", "BAD a\r\n"},
		} {
			p := &fixedPolicy{testSize: int64(len(fill)), source: "a b"}
			sent, received := upload(p, c.commands, c.responses, size)
			if c.sent != "" && sent != c.sent || received != c.received {
				t.Errorf("%q: sent %q, received %q", c.commands, sent, received)
			}
			if strings.HasPrefix(c.commands, applyMessage) && p.content.String() != string(text)+string(text) {
				t.Errorf("%q: the files are %q", c.commands, &p.content)
			}
		}
	})
}

func TestUploaderPassesAnOverlongCommand(t *testing.T) {
	command := applyReserve + "p MBOXNAME (" + strings.Repeat("a ", maxHeld) + ") GUID (1))\r\n"
	if sent, _ := upload(&fixedPolicy{source: "a"}, command, "", 4096); sent != command {
		t.Error("the command was changed")
	}
}
