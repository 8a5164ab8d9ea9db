package imap

import (
	"bytes"
	"strings"

	"murder/internal/imapwire"
)

// No octet of a literal goes to a backend before that has asked for it, whatever the client has announced. A backend that
// finds a mistake in a command may otherwise take the text of its literals for the next commands.
//
// Cyrus: after a BAD it skips {n+} only where its parser has not come across it, as among flags, and takes the size modulo
// 2^32. 3.6.1 offers LITERAL+ even with literalminus, and hangs up on more than 4096 octets. Elsewhere, as among the items of
// FETCH, it skips {n} too, for which it has not asked, and waits: there no literal is sent at all.

// maxLiteral is the largest size that a literal may have (RFC 9051 section 9: number).
const maxLiteral = 1<<32 - 1

// announce sends text, the announcement of a literal at its end, and waits for the backend's consent. The client is told
// of that if tell is set. False means that the command has been refused, or the backend lost.
func (c *conn) announce(x *exchange, text []byte, tell bool) bool {
	c.mu.Lock()
	x.relayMore = tell
	c.start() // somebody must hear the consent
	c.mu.Unlock()
	_ = c.out.put(append(bytes.Clone(imapwire.Synchronizing(text)), "\r\n"...)) // push finds a fault
	c.push()
	return x.granted()
}

// takesLiteral reports whether a literal may stand behind text, which is the next line of a command that is relayed.
func (c *command) takesLiteral(text []byte) bool {
	verb := strings.TrimPrefix(c.name, "UID ")
	if c.annotates = c.annotates || bytes.Contains(bytes.ToUpper(text), []byte("ANNOTATION")); c.annotates {
		return verb == "FETCH" || verb == "STORE" || verb == "SEARCH"
	}
	switch verb {
	case "SEARCH", "THREAD":
		return true
	case "SORT": // not among its criteria, which come first
		c.inside = c.inside || bytes.IndexByte(text, ')') >= 0
	case "FETCH": // names of header fields
		if i := bytes.LastIndexAny(text, "[]"); i >= 0 {
			c.inside = text[i] == '['
		}
	}
	return c.inside
}

// unclosed reports whether a quoted string does not end in text, a part of a command with the literals that are in memory.
//
// Cyrus: APPEND takes the next commands for the rest of such a date (getdatetime).
func unclosed(text []byte) bool {
	p := imapwire.Parser{Data: text}
	for !p.AtEnd() {
		at := p.Pos
		switch p.Peek() {
		case '"':
			if _, err := p.Quoted(); err != nil {
				return true
			}
		case '{':
			if _, err := p.Literal(); err != nil { // it has not come yet
				p.Pos = at + 1
			}
		default:
			p.Pos++
		}
	}
	return false
}
