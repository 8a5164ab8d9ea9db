package cyrusadmin

import (
	"strconv"
	"strings"

	"murder/internal/imapwire"
)

// maxDlistValue limits a value that is kept in memory to be sent on, such as the annotations of one message.
const maxDlistValue = 64 << 20

// copy consumes any value and appends it to dst in a form that Cyrus accepts in a command: it prints literals as {n},
// but reads them only as {n+}.
func (d *dlist) copy(dst []byte) ([]byte, error) {
	first, err := d.next()
	switch {
	case err != nil:
		return nil, err
	case len(dst) > maxDlistValue:
		return nil, errDlist
	case first == '%':
		dst = append(dst, '%')
		_, _ = d.in.Discard(1) // next has buffered it
		fallthrough
	case first == '(':
		dst = append(dst, '(')
		start := len(dst)
		err = d.list(func() (err error) {
			if len(dst) > start {
				dst = append(dst, ' ')
			}
			dst, err = d.copy(dst)
			return err
		})
		return append(dst, ')'), err
	}
	isString := first == '"' || first == '{' || first == '~' && d.peekIs("~{")
	text, err := d.text()
	if isString {
		return append(dst, quote(text)...), err
	}
	return append(dst, text...), err // quoting would turn NIL into text
}

// copyPair is copy for the value of a key, which it appends first.
func (d *dlist) copyPair(dst []byte, key string) ([]byte, error) {
	if key == "" || strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r >= '{' || strings.ContainsRune(`"%()\`, r) }) {
		return nil, errDlist // keys are sent as atoms
	}
	return d.copy(append(append(append(dst, ' '), key...), ' '))
}

// number reads an unsigned number.
func number[T uint32 | uint64](d *dlist, n *T) error {
	text, err := d.text()
	if err != nil {
		return err
	}
	value, err := strconv.ParseUint(text, 10, 64)
	if *n = T(value); err != nil || uint64(*n) != value {
		return errDlist
	}
	return nil
}

// str reads a string.
func str[T ~string](d *dlist, s *T) error {
	text, err := d.text()
	*s = T(text)
	return err
}

// maxQuoted is Cyrus's default for maxquoted and maxliteral (lib/imapoptions). imapd exits on a longer string.
const maxQuoted = 128 << 10

// quote formats a string for a replication command. It avoids literals where it can: with literalminus, imapd exits on one
// of more than 4096 bytes (Cyrus: imapparse.c, getxstring).
func quote[T ~string](s T) []byte { return imapwire.AppendStringUpTo(nil, s, maxQuoted-1) }
