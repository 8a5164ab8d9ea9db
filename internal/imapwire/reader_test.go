package imapwire

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
)

func TestReaderLines(t *testing.T) {
	for _, one := range []bool{false, true} {
		var src io.Reader = strings.NewReader("abc\r\nd\n" + strings.Repeat("x", 1000) + "\r\nrest")
		if one {
			src = iotest.OneByteReader(src)
		}
		r := NewReader(src)
		for _, want := range []string{"abc", "d", strings.Repeat("x", 1000)} {
			if got, err := r.AppendLine(nil, 1000); string(got) != want || err != nil {
				t.Fatalf("got %.20q %v, want %.20q", got, err, want)
			}
		}
		if got, err := r.AppendLine(nil, 1000); string(got) != "rest" || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("got %q %v", got, err)
		}
	}
}

// A reader that waits holds no buffer; a pooled one comes with the data and goes with them.
func TestReaderHoldsNothing(t *testing.T) {
	a, b := socketPair(t)
	r := NewReader(a)
	for range 3 {
		go b.Write(bytes.Repeat([]byte("* line\r\n"), 1000))
		for range 1000 {
			if line, err := r.AppendLine(nil, 100); string(line) != "* line" || err != nil {
				t.Fatalf("got %q %v", line, err)
			}
		}
		if r.pool != nil || r.buf != nil {
			t.Fatal("a buffer is held while there is nothing to read")
		}
	}
	if !r.Quiet() {
		t.Error("an open connection is not silent")
	}
	b.Close()
	if err := r.Fill(); !errors.Is(err, io.EOF) || r.Quiet() {
		t.Errorf("the end is not seen: %v", err)
	}
}

func socketPair(t testing.TB) (a, b net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if b, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if a, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}
