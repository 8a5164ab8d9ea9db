package imapclient

import (
	"bytes"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// ParseNamespace reads a NAMESPACE response (RFC 2342). For each of the three kinds it returns the first prefix and its
// separator, joined by NUL, or "" for NIL. It returns nil for any other line.
func ParseNamespace(line []byte) []string {
	rest, ok := bytes.CutPrefix(line, []byte("* NAMESPACE"))
	if !ok {
		return nil
	}
	p := imapwire.Parser{Data: rest}
	var kinds []string
	for p.Accept(' ') {
		if p.Peek() != '(' {
			if _, err := p.Astring(false); err != nil {
				return nil
			}
			kinds = append(kinds, "")
			continue
		}
		spaces, err := p.List()
		if err != nil || len(spaces) == 0 {
			return nil
		}
		first := imapwire.Parser{Data: []byte(spaces[0])}
		words, err := first.List()
		if err != nil || len(words) < 2 {
			return nil
		}
		kinds = append(kinds, strings.Join(words[:2], "\x00"))
	}
	return kinds
}

// ParseList reads "* WORD (attributes) separator name", where word is LIST or LSUB.
func ParseList(line []byte, word string) (attrs []string, name mbox.Extern, ok bool) {
	rest, ok := bytes.CutPrefix(line, []byte("* "+word+" "))
	if !ok {
		return nil, "", false
	}
	p := imapwire.Parser{Data: bytes.TrimRight(rest, "\r\n")}
	attrs, err := p.List()
	if err != nil || !p.Accept(' ') {
		return nil, "", false
	}
	if _, err := p.Astring(false); err != nil {
		return nil, "", false
	}
	s, err := p.Arg()
	return attrs, mbox.Extern(s), err == nil
}
