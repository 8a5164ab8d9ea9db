package cyrusadmin

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"murder/internal/imapclient"
)

// A dlist is the data format of Cyrus's replication commands (dlist.c, dlist_print): a string, a list "(a b)", or
// key-value pairs "%(KEY value ...)". It is read as a stream, because a mailbox's message list has no size limit.
type dlist struct {
	in    *bufio.Reader
	depth int
}

const (
	maxDlistString = 16 << 20 // an annotation can be long
	maxDlistDepth  = 16
)

var errDlist = fmt.Errorf("%w: malformed replication data", imapclient.ErrProtocol)

// next skips spaces and returns the next byte without consuming it.
func (d *dlist) next() (byte, error) {
	for {
		b, err := d.in.ReadByte()
		if err != nil {
			return 0, errors.Join(errDlist, err)
		}
		if b != ' ' {
			return b, d.in.UnreadByte()
		}
	}
}

// expect consumes text.
func (d *dlist) expect(text string) error {
	if _, err := d.next(); err != nil {
		return err
	}
	if got, _ := d.in.Peek(len(text)); string(got) != text { // a short read is a mismatch
		return errDlist
	}
	_, err := d.in.Discard(len(text))
	return err
}

// list calls item for each element of a list. item must consume it.
func (d *dlist) list(item func() error) error {
	if d.depth++; d.depth > maxDlistDepth {
		return errDlist
	}
	defer func() { d.depth-- }()
	for err := d.expect("("); ; err = item() {
		if err != nil {
			return err
		}
		if b, _ := d.next(); b == ')' { // item meets the same error
			return d.expect(")")
		}
	}
}

// pairs calls value for each key of a key-value list. value must consume the value.
func (d *dlist) pairs(value func(key string) error) error {
	if err := d.expect("%"); err != nil {
		return err
	}
	return d.list(func() error {
		key, err := d.text()
		if err != nil {
			return err
		}
		return value(key)
	})
}

// skip consumes any value.
func (d *dlist) skip() error {
	switch b, err := d.next(); {
	case err != nil:
		return err
	case b == '%':
		return d.pairs(func(string) error { return d.skip() })
	case b == '(':
		return d.list(d.skip)
	}
	_, err := d.text()
	return err
}

// text reads an atom, a flag, a quoted string or a literal.
func (d *dlist) text() (string, error) {
	first, err := d.next()
	if err != nil {
		return "", err
	}
	if first == '{' || first == '~' && d.peekIs("~{") {
		return d.literal()
	}
	quoted := first == '"'
	if quoted {
		_, _ = d.in.Discard(1) // next has buffered it
	}

	// Most of a message list is atoms that are buffered whole.
	buffered, _ := d.in.Peek(d.in.Buffered())
	if !quoted {
		if end := bytes.IndexAny(buffered, " ()\r\n"); end > 0 {
			_, err := d.in.Discard(end)
			return string(buffered[:end]), err
		}
	}

	var s []byte
	for len(s) < maxDlistString {
		b, err := d.in.ReadByte()
		switch {
		case err == nil && quoted && b == '"':
			return string(s), nil
		case err == nil && quoted && b == '\\':
			b, err = d.in.ReadByte()
		case err == nil && !quoted && strings.IndexByte(" ()\r\n", b) >= 0:
			if len(s) == 0 {
				return "", errDlist
			}
			return string(s), d.in.UnreadByte()
		}
		if err != nil {
			return "", errors.Join(errDlist, err)
		}
		s = append(s, b)
	}
	return "", errDlist
}

func (d *dlist) peekIs(text string) bool {
	got, _ := d.in.Peek(len(text)) // a short read is a mismatch
	return string(got) == text
}

func (d *dlist) literal() (string, error) {
	head, err := d.in.ReadSlice('\n')
	if err != nil {
		return "", errors.Join(errDlist, err)
	}
	size, err := strconv.Atoi(strings.Trim(string(head), "~{+}\r\n"))
	if err != nil || size < 0 || size > maxDlistString {
		return "", errDlist
	}
	s := make([]byte, size)
	if _, err := io.ReadFull(d.in, s); err != nil {
		return "", errors.Join(errDlist, err)
	}
	return string(s), nil
}
