package demo

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"murder/internal/imapwire"
)

// value is a value in Cyrus's replication syntax (dlist.c), of which IMAP's arguments are a subset. The parser shares no
// code with the client that it tests.
type value struct {
	kind  valueKind
	text  string  // of a string or a file
	items []value // of a list; keys and values alternate in a record
}

type valueKind uint8

const (
	kindString valueKind = iota
	kindList
	kindRecord // %(KEY value ...)
	kindFile   // %{partition guid size} CRLF content
)

const (
	maxDepth = 16
	maxValue = 64 << 20
)

var errSyntax = errors.New("syntax error")

func str[T ~string](s T) value                    { return value{text: string(s)} }
func num[T ~uint32 | ~uint64 | ~int64](n T) value { return str(fmt.Sprint(n)) }
func list(items ...value) value                   { return value{kind: kindList, items: items} }
func file(body []byte) value                      { return value{kind: kindFile, text: string(body)} }

func strs[T ~string](all []T) value {
	l := list()
	for _, s := range all {
		l.items = append(l.items, str(s))
	}
	return l
}

// with returns a record with one more field. The zero value is an empty record.
func (v value) with(key string, field value) value {
	return value{kind: kindRecord, items: append(v.items, str(key), field)}
}

// get returns a field of a record, or the empty string.
func (v value) get(key string) value {
	for i := 0; i+1 < len(v.items); i += 2 {
		if strings.EqualFold(v.items[i].text, key) {
			return v.items[i+1]
		}
	}
	return value{}
}

func (v value) number() uint64 {
	n, _ := strconv.ParseUint(v.text, 10, 64)
	return n
}

func (v value) String() string {
	switch v.kind {
	case kindString:
		if v.text != "" && !strings.ContainsFunc(strings.TrimPrefix(v.text, `\`), func(r rune) bool { return r > '~' || !imapwire.IsAstringChar(byte(r)) }) {
			return v.text
		}
		if imapwire.QuotableEscaped(v.text) {
			return imapwire.Quote(v.text)
		}
		return fmt.Sprintf("{%d}\r\n%s", len(v.text), v.text)
	case kindFile:
		return fmt.Sprintf("%%{%s %s %d}\r\n%s", partition, guidOf([]byte(v.text)), len(v.text), v.text)
	}
	words := make([]string, len(v.items))
	for i, item := range v.items {
		words[i] = item.String()
	}
	if v.kind == kindRecord {
		return "%(" + strings.Join(words, " ") + ")"
	}
	return "(" + strings.Join(words, " ") + ")"
}

// parser reads values from a connection.
type parser struct {
	in *bufio.Reader
	// proceed, if set, is called before a synchronizing literal is read.
	proceed func()
}

// values reads up to and including the byte end.
func (p parser) values(end byte, depth int) (all []value, err error) {
	for depth <= maxDepth {
		c, err := p.in.ReadByte()
		switch {
		case err != nil:
			return nil, err
		case c == end:
			return all, nil
		case c == ' ' || c == '\r':
			continue
		case c == '\n' || c == ')':
			return nil, errSyntax
		}
		v, err := p.value(c, depth)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return nil, errSyntax
}

// value reads the value that starts with first.
func (p parser) value(first byte, depth int) (v value, err error) {
	if next, _ := p.in.Peek(1); first == '%' && len(next) == 1 && (next[0] == '(' || next[0] == '{') {
		first, _ = p.in.ReadByte()
		v.kind = kindRecord
	}
	switch first {
	case '(':
		v.kind = max(v.kind, kindList)
		v.items, err = p.values(')', depth+1)
		return v, err
	case '{':
		return p.literal(v.kind == kindRecord)
	}
	var text []byte
	quoted := first == '"'
	if !quoted {
		text = append(text, first)
	}
	for len(text) < maxValue {
		c, err := p.in.ReadByte()
		switch {
		case quoted && c == '"':
			return str(string(text)), nil
		case quoted && c == '\\':
			c, err = p.in.ReadByte()
		case !quoted && strings.IndexByte(" ()\r\n", c) >= 0:
			return str(string(text)), p.in.UnreadByte()
		}
		if err != nil {
			return v, err
		}
		text = append(text, c)
	}
	return v, errSyntax
}

// literal reads a literal or a file, after its opening brace.
func (p parser) literal(isFile bool) (v value, err error) {
	line, err := p.in.ReadSlice('\n')
	if err != nil {
		return v, err
	}
	head := strings.TrimRight(string(line), "}\r\n")
	head, nonSync := strings.CutSuffix(head[strings.LastIndexByte(head, ' ')+1:], "+")
	size, err := strconv.Atoi(head)
	if err != nil || size < 0 || size > maxValue {
		return v, errSyntax
	}
	if isFile {
		v.kind = kindFile
	} else if !nonSync && p.proceed != nil {
		p.proceed()
	}
	data := make([]byte, size)
	_, err = io.ReadFull(p.in, data)
	v.text = string(data)
	return v, err
}
