package csync

import (
	"bufio"
	"bytes"
	"io"
)

// Cyrus writes a keyword without quotes, reads the word NIL as a null pointer, and crashes on that (dlist.c, dlist_print and
// dlist_parse; sync_support.c, sync_getflags). A quoted keyword arrives intact.

// flagList opens a message's FLAGS, and a mailbox's USERFLAGS.
const flagList = "FLAGS ("

// QuoteKeywords makes Read put the keyword NIL in quotes. Call it between two lines.
func (c *Conn) QuoteKeywords() { c.in = bufio.NewReader(&keywordQuoter{in: c.in}) }

// keywordQuoter quotes every keyword that begins with N, so that it never has to hold a byte back.
type keywordQuoter struct {
	in    io.Reader
	ready bytes.Buffer

	tail              []byte // the latest bytes of the line, without literals
	skip              int64  // what is left of a literal
	inString, escaped bool
	inFlags, quoting  bool
}

func (q *keywordQuoter) Read(p []byte) (int, error) {
	if q.ready.Len() > 0 {
		return q.ready.Read(p)
	}

	n, err := q.in.Read(p)
	copied := 0
	for i := 0; i < n; {
		if q.skip > 0 {
			skipped := min(q.skip, int64(n-i))
			q.skip, i = q.skip-skipped, i+int(skipped)
			continue
		}
		if needsQuote := q.step(p[i]); needsQuote {
			q.ready.Write(p[copied:i])
			q.ready.WriteByte('"')
			copied = i
		}
		i++
	}

	if q.ready.Len() == 0 {
		return n, err
	}
	q.ready.Write(p[copied:n])
	return q.ready.Read(p) // a connection repeats its error
}

// step takes a byte outside a literal, and reports whether a quote belongs before it.
func (q *keywordQuoter) step(b byte) (needsQuote bool) {
	if len(q.tail) == 2*maxTail {
		q.tail = append(q.tail[:0], q.tail[maxTail:]...)
	}
	q.tail = append(q.tail, b)

	switch {
	case b == '\n':
		q.skip, _ = announced(q.tail)
		q.tail = q.tail[:0]
		q.inString, q.escaped, q.inFlags, q.quoting = false, false, false, false
	case q.escaped:
		q.escaped = false
	case q.inString:
		q.inString, q.escaped = b != '"', b == '\\'
	case b == '"':
		q.inString = true
	case !q.inFlags:
		q.inFlags = b == '(' && bytes.HasSuffix(q.tail, []byte(flagList))
	case b == ' ', b == ')':
		needsQuote = q.quoting
		q.inFlags, q.quoting = b == ' ', false
	case b == 'N':
		before := q.tail[len(q.tail)-2]
		needsQuote = before == ' ' || before == '('
		q.quoting = q.quoting || needsQuote
	}
	return needsQuote
}
