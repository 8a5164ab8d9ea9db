package csync

import (
	"bytes"
	"regexp"
	"strconv"
	"strings"

	"murder/internal/imapwire"
)

const (
	// maxHead covers a command's mailbox name, which has at most 490 bytes (mboxname.h, MAX_MAILBOX_NAME).
	maxHead = 1024
	// maxTail covers the announcement of a literal.
	maxTail = 256
)

// literal ends a line that announces a string or a message file. Cyrus: dlist.c, dlist_parse.
var literal = regexp.MustCompile(`(?:\{|%\{.* [0-9a-f]{40} )([0-9]{1,18})\+?\}\r?\n$`)

// Line is a command, or one line of a response, with its literals.
type Line struct {
	Head string // its first bytes
	Size int64  // without the literals
}

// Scanner finds the lines in one direction of a connection, in constant memory. The zero value is ready.
type Scanner struct {
	head, tail []byte
	size       int64
	skip       int64 // what is left of a literal
}

// Scan consumes the next bytes, and returns the lines that end in them.
func (s *Scanner) Scan(data []byte) (lines []Line) {
	for len(data) > 0 {
		n, line, ended := s.scanLine(data)
		if ended {
			lines = append(lines, line)
		}
		data = data[n:]
	}
	return lines
}

// scanLine consumes data up to the end of a line.
func (s *Scanner) scanLine(data []byte) (n int, line Line, ended bool) {
	for n < len(data) {
		text, isLiteral := s.next(data[n:])
		n += len(text)
		s.keep(text)
		if isLiteral {
			s.skip -= int64(len(text))
			continue
		}

		s.size += int64(len(text))
		s.tail = append(s.tail[max(0, len(s.tail)-maxTail):], text[max(0, len(text)-maxTail):]...)
		if text[len(text)-1] != '\n' {
			break
		}

		size, continues := announced(s.tail)
		s.skip, s.tail = size, s.tail[:0]
		if !continues {
			line = Line{strings.TrimRight(string(s.head), "\r\n"), s.size}
			s.head, s.size = s.head[:0], 0
			return n, line, true
		}
	}
	return n, line, false
}

// next returns the start of data, up to the end of the current literal or to the first line feed.
func (s *Scanner) next(data []byte) (piece []byte, isLiteral bool) {
	if s.skip > 0 {
		return data[:min(s.skip, int64(len(data)))], true
	}
	if end := bytes.IndexByte(data, '\n'); end >= 0 {
		return data[:end+1], false
	}
	return data, false
}

// Unfinished returns the line that has begun, if any.
func (s *Scanner) Unfinished() (Line, bool) { return Line{string(s.head), s.size}, len(s.head) > 0 }

func (s *Scanner) keep(data []byte) {
	s.head = append(s.head, data[:min(len(data), maxHead-len(s.head))]...)
}

func announced(tail []byte) (size int64, ok bool) {
	if !bytes.HasSuffix(bytes.TrimRight(tail, "\r\n"), []byte("}")) {
		return 0, false
	}
	m := literal.FindSubmatch(tail)
	if m == nil {
		return 0, false
	}
	size, err := strconv.ParseInt(string(m[1]), 10, 64)
	return size, err == nil
}

// Verb returns the first word: a command such as APPLY, a status such as OK, or "*".
func (l Line) Verb() string {
	verb, _, _ := strings.Cut(l.Head, " ")
	return strings.ToUpper(verb)
}

// Request is what a GET or APPLY command is about. Fields that the command lacks are empty.
type Request struct {
	Kind      string // such as "APPLY MAILBOX", also for its LOCAL_ variant
	Mailbox   string // the internal name; the first of several
	UniqueID  string // of a mailbox
	User      string
	Partition string
}

// Request describes a command. Cyrus: the callers of sync_send_apply and sync_send_lookup in sync_support.c.
func (l Line) Request() Request {
	words := strings.SplitN(l.Head, " ", 3)
	if len(words) < 3 {
		return Request{Kind: l.Verb()}
	}
	object := strings.TrimPrefix(words[1], "LOCAL_")
	r := Request{Kind: l.Verb() + " " + object}

	args, keyed := strings.CutPrefix(words[2], "%(")
	p := imapwire.Parser{Data: []byte(args)}
	switch {
	case keyed:
		r.readKeys(&p)
	case strings.HasPrefix(args, "(%{"): // message files
		p.Pos = len("(%{")
		r.Partition = firstString(&p)
	case strings.Contains(object, "MAILBOX"), strings.HasSuffix(object, "QUOTA"), object == "ANNOTATION":
		r.Mailbox = firstString(&p)
	case strings.HasSuffix(object, "USER"), object == "META":
		r.User = firstString(&p)
	}
	return r
}

// readKeys stops at the first list, or where the head ends.
func (r *Request) readKeys(p *imapwire.Parser) {
	for more := true; more; {
		key := firstString(p)
		p.Accept(' ')
		list := p.Peek() == '('
		value := firstString(p)
		more = p.Accept(' ') && !list

		switch key {
		case "MBOXNAME", "NEWMBOXNAME", "ROOT":
			r.Mailbox = value
		case "UNIQUEID":
			r.UniqueID = value
		case "USERID":
			r.User = value
		case "PARTITION":
			r.Partition = value
		}
	}
}

// firstString reads a string, or the first one of a list. It returns "" for anything else.
func firstString(p *imapwire.Parser) string {
	p.Accept('(')
	text, err := p.Astring(false)
	if err != nil {
		return ""
	}
	return text
}
