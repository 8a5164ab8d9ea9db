package imapwire

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
)

// ErrSyntax means that a command or response is malformed.
var ErrSyntax = errors.New("syntax error")

// Parser reads the arguments of a command or response that is in memory, with its literals in place. After a method
// has failed, Pos is undefined. Errors wrap ErrSyntax.
type Parser struct {
	Data   []byte
	Pos    int
	Nested []bool // which items of the last list are lists, and not strings that look like one
}

// Rest returns what has not been read.
func (p *Parser) Rest() []byte { return p.Data[p.Pos:] }

// AtEnd reports whether everything has been read.
func (p *Parser) AtEnd() bool { return p.Pos >= len(p.Data) }

// Accept reads c if it is next.
func (p *Parser) Accept(c byte) bool {
	if p.Pos < len(p.Data) && p.Data[p.Pos] == c {
		p.Pos++
		return true
	}
	return false
}

// Peek returns the next byte, 0 at the end.
func (p *Parser) Peek() byte {
	if p.AtEnd() {
		return 0
	}
	return p.Data[p.Pos]
}

// Astring reads an atom, a quoted string or a literal. With list, the atom may contain wildcards.
func (p *Parser) Astring(list bool) (string, error) {
	switch p.Peek() {
	case '"':
		return p.Quoted()
	case '{', '~':
		if p.Peek() == '{' || p.Pos+1 < len(p.Data) && p.Data[p.Pos+1] == '{' {
			return p.Literal()
		}
	}
	start := p.Pos
	for p.Pos < len(p.Data) {
		c := p.Data[p.Pos]
		// Bytes above 0x7e are no atom characters, but some clients send names so.
		if !(IsAstringChar(c) || c >= 0x80 || list && (c == '*' || c == '%')) {
			break
		}
		p.Pos++
	}
	if p.Pos == start {
		return "", fmt.Errorf("%w: an argument is missing", ErrSyntax)
	}
	return string(p.Data[start:p.Pos]), nil
}

// Quoted reads the quoted string that starts at Pos.
func (p *Parser) Quoted() (string, error) {
	var b strings.Builder
	for p.Pos++; p.Pos < len(p.Data); p.Pos++ {
		switch c := p.Data[p.Pos]; c {
		case '"':
			p.Pos++
			return b.String(), nil
		case '\\':
			if p.Pos++; p.AtEnd() {
				return "", fmt.Errorf("%w: quoted string does not end", ErrSyntax)
			}
			b.WriteByte(p.Data[p.Pos])
		case '\r', '\n', 0:
			return "", fmt.Errorf("%w: control octet in a quoted string", ErrSyntax)
		default:
			b.WriteByte(c)
		}
	}
	return "", fmt.Errorf("%w: quoted string does not end", ErrSyntax)
}

// Literal reads the literal that starts at Pos.
func (p *Parser) Literal() (string, error) {
	i := bytes.IndexByte(p.Rest(), '\n')
	if i < 0 {
		return "", fmt.Errorf("%w: literal expected", ErrSyntax)
	}
	lit, ok, err := TrailingLiteral(bytes.TrimRight(p.Rest()[:i], "\r"))
	if !ok || err != nil || lit.Size > int64(len(p.Rest())-i-1) {
		return "", fmt.Errorf("%w: literal expected", ErrSyntax)
	}
	p.Pos += i + 1
	v := p.Data[p.Pos : p.Pos+int(lit.Size)]
	p.Pos += int(lit.Size)
	return string(v), nil
}

// Arg reads a space and a string.
func (p *Parser) Arg() (string, error) {
	if !p.Accept(' ') {
		return "", fmt.Errorf("%w: an argument is missing", ErrSyntax)
	}
	return p.Astring(false)
}

// Args reads exactly n strings, each after a space.
func (p *Parser) Args(n int) ([]string, error) {
	list := make([]string, n)
	for i := range list {
		var err error
		if list[i], err = p.Arg(); err != nil {
			return nil, err
		}
	}
	return list, p.Finish()
}

// Finish checks that only spaces are left.
func (p *Parser) Finish() error {
	if len(bytes.TrimRight(p.Rest(), " ")) > 0 {
		return fmt.Errorf("%w: unexpected argument", ErrSyntax)
	}
	return nil
}

// List reads a parenthesized list of strings. A nested list is returned as one string, with its parentheses.
func (p *Parser) List() ([]string, error) {
	if !p.Accept('(') {
		return nil, fmt.Errorf("%w: a list is missing", ErrSyntax)
	}
	var items []string
	p.Nested = nil
	for {
		for p.Accept(' ') {
		}
		switch {
		case p.Accept(')'):
			return items, nil
		case p.Peek() == '(':
			start := p.Pos
			if err := p.SkipList(0); err != nil {
				return nil, err
			}
			items, p.Nested = append(items, string(p.Data[start:p.Pos])), append(p.Nested, true)
		default:
			// Flags have a backslash, which no atom has.
			slash := ""
			if p.Accept('\\') {
				slash = `\`
			}
			item, err := p.Astring(true)
			if err != nil {
				return nil, err
			}
			items, p.Nested = append(items, slash+item), append(p.Nested, false)
		}
	}
}

// SkipList skips the list that starts at Pos and is nested depth levels deep.
func (p *Parser) SkipList(depth int) error {
	if depth > 20 {
		return fmt.Errorf("%w: too deep", ErrSyntax)
	}
	p.Pos++
	for {
		switch c := p.Peek(); {
		case p.Accept(')'):
			return nil
		case c == '(':
			if err := p.SkipList(depth + 1); err != nil {
				return err
			}
		case c == ' ' || c == '\\':
			p.Pos++
		default:
			if _, err := p.Astring(true); err != nil {
				return err
			}
		}
	}
}

// Credential reads a space and a user name or password. Scripts do not quote these, so an atom ends only at a blank,
// a parenthesis or a quote.
//
// Cyrus: getxstring.
func (p *Parser) Credential() (string, error) {
	start := p.Pos + 1
	if start >= len(p.Data) || p.Data[p.Pos] != ' ' || p.Data[start] == '"' || p.Data[start] == '{' {
		return p.Arg()
	}
	length := bytes.IndexAny(p.Data[start:], " \t()\"")
	if length < 0 {
		length = len(p.Data) - start
	}
	if length == 0 {
		return "", fmt.Errorf("%w: an argument is missing", ErrSyntax)
	}
	p.Pos = start + length
	return string(p.Data[start:p.Pos]), nil
}

// NoLiterals checks that the remaining arguments contain no literal.
func (p *Parser) NoLiterals() error {
	if bytes.IndexByte(p.Rest(), '\n') >= 0 {
		return fmt.Errorf("%w: a literal where none may be", ErrSyntax)
	}
	return nil
}

// IsAstringChar reports whether c is an ASTRING-CHAR (RFC 9051 section 9).
func IsAstringChar(c byte) bool {
	return c > ' ' && c < 0x7f && strings.IndexByte(`(){%*"\`, c) < 0
}
