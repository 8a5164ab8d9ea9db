package csync

import (
	"bufio"
	"bytes"
	"io"
)

// Cyrus writes a keyword without quotes, reads the word NIL as a null pointer, and crashes on that (dlist.c, dlist_print and
// dlist_parse; sync_support.c, sync_getflags). A quoted keyword arrives intact.
//
// Cyrus stores an owner's private annotations under a fixed token. Once the folder is renamed to a shared mailbox, it sends them
// with the user NIL. The receiver stores nothing, but counts a change, and sync_client 3.6 then crashes (annotate.c, find_cb and
// write_entry; mboxlist.c, assert_namespacelocked). With the token in place of NIL, both servers store the same.

const (
	// flagList opens a message's FLAGS, and a mailbox's USERFLAGS.
	flagList   = "FLAGS ("
	userKey    = " USERID "
	ownerToken = `"[.OwNeR.]"`
)

// RepairNIL makes Read replace the word NIL where it is a keyword or a user. Call it between two lines.
func (c *Conn) RepairNIL() { c.in = bufio.NewReader(&nilRepairer{in: c.in, noUser: ownerToken}) }

// RepairNIL replaces only keywords, because sync_client compares the replica's users with its own.
func (r *Replica) RepairNIL() { r.in = bufio.NewReader(&nilRepairer{in: r.in, noUser: "NIL"}) }

// nilRepairer holds back only the start of such a word.
type nilRepairer struct {
	in     io.Reader
	noUser string // what replaces the user NIL
	ready  bytes.Buffer

	tail              []byte // the latest bytes of the line, without literals
	skip              int64  // what is left of a literal
	inString, escaped bool
	inFlags           bool
	held              int // how many bytes of NIL
}

func (q *nilRepairer) Read(p []byte) (int, error) {
	for q.ready.Len() == 0 {
		n, err := q.in.Read(p)
		if int64(n) <= q.skip {
			q.skip -= int64(n)
			return n, err
		}
		q.add(p[:n]) // a connection repeats its error
	}
	return q.ready.Read(p)
}

func (q *nilRepairer) add(data []byte) {
	copied := 0
	for i := 0; i < len(data); {
		if q.skip > 0 {
			skipped := min(q.skip, int64(len(data)-i))
			q.skip, i = q.skip-skipped, i+int(skipped)
			continue
		}

		switch b := data[i]; {
		case q.continuesNIL(b):
			q.ready.Write(data[copied:i])
			q.held, copied = q.held+1, i+1
		case q.held > 0:
			q.ready.WriteString(q.replacement(b))
			q.held = 0
		}
		q.step(data[i])
		i++
	}
	q.ready.Write(data[copied:])
}

func (q *nilRepairer) continuesNIL(b byte) bool {
	switch {
	case q.held == len("NIL") || b != "NIL"[q.held] || q.inString:
		return false
	case q.held > 0:
		return true
	case q.inFlags:
		before := q.tail[len(q.tail)-1]
		return before == ' ' || before == '('
	}
	return bytes.HasSuffix(q.tail, []byte(userKey))
}

// replacement returns what to send for the held bytes.
func (q *nilRepairer) replacement(next byte) string {
	switch {
	case q.held < len("NIL") || next != ' ' && next != ')':
		return "NIL"[:q.held]
	case q.inFlags:
		return `"NIL"`
	}
	return q.noUser
}

// step takes a byte outside a literal.
func (q *nilRepairer) step(b byte) {
	if len(q.tail) == 2*maxTail {
		q.tail = append(q.tail[:0], q.tail[maxTail:]...)
	}
	q.tail = append(q.tail, b)

	switch {
	case b == '\n':
		q.skip, _ = announced(q.tail)
		q.tail = q.tail[:0]
		q.inString, q.escaped, q.inFlags = false, false, false
	case q.escaped:
		q.escaped = false
	case q.inString:
		q.inString, q.escaped = b != '"', b == '\\'
	case b == '"':
		q.inString = true
	case !q.inFlags:
		q.inFlags = b == '(' && bytes.HasSuffix(q.tail, []byte(flagList))
	case b == ')':
		q.inFlags = false
	}
}
