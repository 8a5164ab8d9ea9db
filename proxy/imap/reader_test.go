package imap

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
)

// What goes in comes out or the connection ends: whatever the framing, the relay neither loses nor
// invents an octet.
func FuzzRelay(f *testing.F) {
	for _, s := range []string{
		"* 1 FETCH (BODY[] {3}\r\nabc)\r\na OK done\r\n", "* OK\n", "{5}\r\n", "* X {3+}\r\nab", "a {99999999999999999999}\r\n",
		"* " + strings.Repeat("x", 70) + "{2}\r\nab\r\n", "+ go\r\n* BYE\r\n", "\xff\x00{0}\r\n\r\n",
		"* " + strings.Repeat("0", 100) + "}\r\n",
	} {
		f.Add([]byte(s), byte(0))
		f.Add([]byte(s), byte(1))
	}
	f.Fuzz(func(t *testing.T, in []byte, slow byte) {
		var src io.Reader = bytes.NewReader(in)
		if slow%2 == 1 {
			src = iotest.OneByteReader(src)
		}
		r := imapwire.NewReader(src)
		defer r.Release()
		var out []byte
		for {
			head, err := r.Head()
			if err != nil {
				break
			}
			classify(head)
			if !bytes.HasPrefix(in[len(out):], head) {
				t.Fatalf("head %q of %q", head, in[len(out):])
			}
			err = r.CopyResponse(func(p []byte) error { out = append(out, p...); return nil })
			if err != nil {
				break
			}
			if len(out) > 0 && out[len(out)-1] != '\n' {
				t.Fatalf("a response ends in %q", out[len(out)-1])
			}
		}
		if !bytes.HasPrefix(in, out) {
			t.Fatalf("in %q\nout %q", in, out)
		}
	})
}

// The commands of a client are read to the same framing, however they arrive.
func FuzzCommand(f *testing.F) {
	for _, s := range []string{
		"a1 SELECT {5}\r\nINBOX\r\n", "a LIST (SUBSCRIBED) \"\" (\"a\" b%) RETURN (STATUS (X Y))\r\n", "x UID FETCH 1 (FLAGS)\r\n",
		"a CREATE x (USE (\\Sent) SERVER b1)\r\n", `a LOGIN "a\"b" {2+}` + "\r\nxx\r\n", "a ID (\"x\" NIL)\r\n",
	} {
		f.Add([]byte(s))
	}
	cfg := new(Config)
	lister := &session{cfg: cfg, view: cfg.Namespace.View("alice", false, false)}
	f.Fuzz(func(t *testing.T, in []byte) {
		r := imapwire.NewReader(bytes.NewReader(in))
		defer r.Release()
		line, err := r.AppendLine(nil, 1000)
		if err != nil {
			return
		}
		c, err := parseCommand(line)
		if err != nil {
			return
		}
		for _, read := range []func(){
			func() { c.Args(2) }, func() { c.Accept(' '); c.List() }, func() { lister.parseList(c) },
			func() { metadataTarget(c) }, func() { parseSurvey(in) }, func() { imapclient.ParseList(in, "LIST") },
		} {
			c.Parser = imapwire.Parser{Data: in, Pos: min(c.args, len(in))}
			read()
		}
		imapwire.ParseStatus(in)
	})
}

// One relayed line costs no allocation.
func TestRelayAllocates(t *testing.T) {
	line := []byte("* 12 FETCH (FLAGS (\\Seen) UID 17 BODY[TEXT] {5}\r\nhello)\r\n")
	src := &endless{line: line}
	r := imapwire.NewReader(src)
	put := func([]byte) error { return nil }
	n := testing.AllocsPerRun(1000, func() {
		head, err := r.Head()
		if err != nil {
			t.Fatal(err)
		}
		classify(head)
		if err := r.CopyResponse(put); err != nil {
			t.Fatal(err)
		}
	})
	if n > 0 {
		t.Errorf("%v allocations for one line", n)
	}
}

type endless struct {
	line []byte
	at   int
}

func (e *endless) Read(p []byte) (n int, err error) {
	for n < len(p) {
		k := copy(p[n:], e.line[e.at:])
		n += k
		e.at = (e.at + k) % len(e.line)
	}
	return n, nil
}

func TestClassify(t *testing.T) {
	for head, want := range map[string]kind{
		"* 12 FETCH (":      kindMailbox,
		"* 3 EXISTS\r\n":    kindMailbox,
		"* FLAGS (x)":       kindMailbox,
		"* VANISHED 3":      kindMailbox,
		"* CAPABILITY X":    kindOwn,
		"* ENABLED\r\n":     kindOwn,
		"* BYE\r\n":         kindBye,
		"* bye x\r\n":       kindBye,
		"* OK [ALERT] x":    kindAlert,
		"* OK [CLOSED]\r\n": kindOther,
		"* LIST () x":       kindList,
		"+ go\r\n":          kindContinue,
		"+\r\n":             kindContinue,
		"a1 OK":             kindTagged,
	} {
		if got := classify([]byte(head)); got != want {
			t.Errorf("%q: got %d, want %d", head, got, want)
		}
	}
}
