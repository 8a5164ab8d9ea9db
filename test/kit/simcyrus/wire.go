package simcyrus

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// stream is a connection. Its output is sent when it has to wait for input (prot.c, prot_fill).
type stream struct {
	bytes.Buffer
	p       *process
	conn    net.Conn
	in      *bufio.Reader
	serves  bool
	timeout time.Duration // for each read; 0 for none
}

func (p *process) newStream(conn net.Conn, serves bool) *stream {
	s := &stream{p: p, conn: conn, serves: serves}
	s.in = bufio.NewReader(input{s})
	return s
}

type input struct{ *stream }

func (in input) Read(p []byte) (n int, err error) {
	in.flush()
	var deadline time.Time
	if in.timeout > 0 {
		deadline = time.Now().Add(in.timeout)
	}
	in.conn.SetReadDeadline(deadline)
	in.p.waitFor(func() { n, err = in.conn.Read(p) })
	return n, err
}

func (s *stream) flush() {
	_, _ = s.WriteTo(s.conn) // the next read fails too
	s.Reset()
}

func (s *stream) close() {
	s.flush()
	s.conn.Close()
}

func (s *stream) send(line string) { s.WriteString(line + "\r\n") }

func (s *stream) readPlainLine() (string, error) {
	line, err := s.in.ReadString('\n')
	return strings.TrimRight(line, "\r\n"), err
}

// announcement matches that of a literal, or of a message file (dlist.c, dlist_parse).
var announcement = regexp.MustCompile(`(\{|%\{\S+ \S+ )(\d+)(\+?)\}$`)

// readLine reads a line with its literals.
func (s *stream) readLine() (string, error) {
	var whole strings.Builder
	for {
		line, err := s.readPlainLine()
		whole.WriteString(line)
		if err != nil || !strings.HasSuffix(line, "}") {
			return whole.String(), err
		}
		m := announcement.FindStringSubmatch(line)
		if m == nil {
			return whole.String(), nil
		}

		size, err := strconv.ParseInt(m[2], 10, 32)
		if err != nil { // imapparse.c, getint32: the product uses this to end a process
			s.flush()
			s.p.exit()
		}
		if s.serves && m[1] == "{" && m[3] == "" {
			s.send("+ go ahead")
		}
		whole.WriteString("\r\n")
		if _, err := io.CopyN(&whole, s.in, size); err != nil {
			return "", err
		}
	}
}

// quote writes a string for this connection.
func (s *stream) quote(text string) string {
	switch {
	case text != "" && strings.Trim(text, atomBytes) == "" && text != "NIL":
		return text
	case !strings.ContainsAny(text, "\r\n\"\\"):
		return `"` + text + `"`
	case s.serves:
		return fmt.Sprintf("{%d}\r\n%s", len(text), text)
	}
	return fmt.Sprintf("{%d+}\r\n%s", len(text), text)
}

const atomBytes = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_/!@"

// value is a string or a list of IMAP, or of Cyrus's replication protocol. The zero value stands for one that is absent.
type value struct {
	text   string
	items  []value
	isList bool
	guid   string // of a message file, whose content is text
}

// get returns the value of a key in a list of pairs.
func (v value) get(key string) value {
	for i := 0; i+1 < len(v.items); i += 2 {
		if strings.EqualFold(v.items[i].text, key) {
			return v.items[i+1]
		}
	}
	return value{}
}

// at returns an item of a list.
func (v value) at(i int) value {
	if i < len(v.items) {
		return v.items[i]
	}
	return value{}
}

func (v value) upper() string { return strings.ToUpper(v.text) }

func (v value) number() uint64 {
	n, _ := strconv.ParseUint(v.text, 10, 64) // what is absent is 0
	return n
}

// texts returns the strings of a list, or a string itself.
func (v value) texts() (list []string) {
	if !v.isList && v.text != "" {
		return []string{v.text}
	}
	for _, item := range v.items {
		list = append(list, item.text)
	}
	return list
}

// parse returns the words of a line as a list. Only our programs and tests send them, so it checks no syntax.
func parse(line string) value {
	list, _ := parseList(line)
	return list
}

func parseList(text string) (list value, rest string) {
	list.isList = true
	for {
		text = strings.TrimLeft(text, " ")
		if text == "" || text[0] == ')' {
			return list, strings.TrimPrefix(text, ")")
		}
		var item value
		item, text = parseValue(text)
		list.items = append(list.items, item)
	}
}

func parseValue(text string) (v value, rest string) {
	switch {
	case text[0] == '(', strings.HasPrefix(text, "%("):
		return parseList(text[strings.IndexByte(text, '(')+1:])
	case text[0] == '{', strings.HasPrefix(text, "%{"):
		head, rest, _ := strings.Cut(text, "}\r\n")
		words := strings.Fields(strings.Trim(head, "%{+"))
		size := value{text: words[len(words)-1]}.number()
		if len(words) == 3 {
			v.guid = words[1]
		}
		v.text = rest[:size]
		return v, rest[size:]
	case text[0] == '"':
		return parseQuoted(text[1:])
	}

	end := len(text)
	if i := strings.IndexAny(text, " )"); i >= 0 {
		end = i
	}
	if strings.Contains(text[:end], "[") { // a section of FETCH can contain spaces and a list
		end = max(end, strings.IndexByte(text, ']')+1)
	}
	return value{text: text[:end]}, text[end:]
}

func parseQuoted(text string) (v value, rest string) {
	var content []byte
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			return value{text: string(content)}, text[i+1:]
		case '\\':
			i++
		}
		content = append(content, text[i])
	}
	return value{text: string(content)}, ""
}

func encodePlain(user, password string) string {
	return base64.StdEncoding.EncodeToString([]byte("\x00" + user + "\x00" + password))
}

// authenticate checks a response of SASL PLAIN, and returns the user to act as.
// Only the administrator and the proxy may act as another (global.c, mysasl_proxy_policy).
func (p *process) authenticate(encoded string) (user string, ok bool) {
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	parts := strings.Split(string(decoded), "\x00")
	if err != nil || len(parts) != 3 || parts[2] != p.cfg.Password {
		return "", false
	}
	if parts[0] == "" {
		return parts[1], true
	}
	return parts[0], parts[1] == Admin || parts[1] == Proxy || parts[0] == parts[1]
}
