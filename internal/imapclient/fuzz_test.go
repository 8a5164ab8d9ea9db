package imapclient

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"murder/internal/imapwire"
	"murder/test/kit/seed"
)

// reading returns a command in progress, whose server sends what is in r.
func reading(r io.Reader, handle func(*Response) error) *stream {
	return &stream{conn: &Conn{In: imapwire.NewReader(r)}, tag: "t1", handle: handle}
}

// responses reads up to the tagged response, and returns the untagged ones as read returns them.
func responses(r io.Reader, read func(*Response) ([]byte, error)) (all [][]byte, completed bool, err error) {
	s := reading(r, func(r *Response) error {
		text, err := read(r)
		all = append(all, text)
		return err
	})
	err = s.await(bufio.NewWriter(io.Discard), false)
	return all, s.completed, err
}

// FuzzResponses checks that responses end at the same bytes however the data arrives and however much of it the handler reads.
// A literal must never be taken for the tagged response.
func FuzzResponses(f *testing.F) {
	seed.Corpus(f, 500, "{}%*+~ \r\n019\"()",
		"* 1 FETCH (BODY[] {9}\r\nt1 OK x\r\n UID 4)\r\n* OK [UIDVALIDITY 7] text {3}\r\nt1 OK done\r\n",
		"* FILE %{default 0a1b 5}\r\nhello\r\n* MAILBOX %(MBOXNAME ~{2}\r\n\x00\n)\r\nt1 NO [TRYCREATE] no\r\n",
		"* LIST (\\HasNoChildren) \".\" {3}\r\na b\r\n* LSUB () \"/\" \"x\\\"y\"\r\nt1 BAD\r\n",
		"* NAMESPACE ((\"INBOX.\" \".\")) NIL ((\"\" \".\"))\r\n* CAPABILITY IMAP4rev1 LITERAL+\r\n* BYE [UNAVAILABLE] later\r\n",
		"* X {99999999999999999999}\r\n", "+ go\r\n")
	whole := func(r *Response) ([]byte, error) { return io.ReadAll(r) }
	inParts := func(r *Response) ([]byte, error) {
		for {
			if _, body, err := r.Next(1 << 30); err != nil || body == nil {
				return nil, err
			}
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		all, completed, err := responses(bytes.NewReader(data), whole)
		if err != nil && !errors.Is(err, ErrProtocol) || err == nil && !completed {
			t.Fatalf("%q: completed %v, with %v", data, completed, err)
		}
		if !bytes.HasPrefix(data, bytes.Join(all, nil)) {
			t.Fatalf("%q is read as %q", data, all)
		}
		slowly, slowCompleted, _ := responses(iotest.OneByteReader(bytes.NewReader(data)), whole)
		if slowCompleted != completed || !slices.EqualFunc(all, slowly, bytes.Equal) {
			t.Fatalf("%q is read as %q, but byte by byte as %q", data, all, slowly)
		}
		for _, read := range []func(*Response) ([]byte, error){inParts, func(*Response) ([]byte, error) { return nil, nil }} {
			if other, otherCompleted, _ := responses(bytes.NewReader(data), read); len(other) != len(all) || otherCompleted != completed {
				t.Fatalf("%q has %d responses, but %d for a handler that skips data", data, len(all), len(other))
			}
		}
		for _, line := range append(all, data) { // these may reject a line, but not panic
			ParseNamespace(line)
			ParseList(line, "LIST")
			ParseCaps(string(line))
			if isBye(line) {
				_ = ParseBye(line)
			}
		}
	})
}
