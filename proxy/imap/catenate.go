package imap

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// maxURL bounds a URL given as a literal.
const maxURL = 4 << 10

// What precedes the literal of a part.
const (
	textPart = "TEXT "
	utf8Part = "UTF8 ("
)

// errAnswered means that the destination has answered before it had the whole command.
var errAnswered = errors.New("refused by the destination")

// catenate is an APPEND whose message is put together of texts and of parts of other messages
// (RFC 4469). A part that lies at another server than the destination is fetched here and sent as text;
// nothing is kept. What cannot be fetched goes on as the URL it was, for the destination to refuse: it
// knows how to say BADURL.
type catenate struct {
	s    *session
	c    *command
	dst  *conn
	x    *exchange
	open map[mbox.Server]*backendConn // where parts come from
	part bool                         // there has been one already
	size int64                        // of those that are not URLs at the destination
}

// catenateAt returns where the parts begin, if the first message of an APPEND is to be put together.
func catenateAt(head []byte, pos int) (int, bool) {
	p := imapwire.Parser{Data: head, Pos: pos}
	if _, err := p.Arg(); err != nil {
		return 0, false
	}
	p.Accept(' ')
	if p.Peek() == '(' {
		if _, err := p.List(); err != nil {
			return 0, false
		}
		p.Accept(' ')
	}
	if p.Peek() == '"' {
		if _, err := p.Quoted(); err != nil {
			return 0, false
		}
		p.Accept(' ')
	}
	const word = "CATENATE ("
	return p.Pos + len(word), imapwire.HasPrefixFold(p.Rest(), word)
}

// catenateTo streams the command to server; head is what has been read of it, with the parts from at on.
func (s *session) catenateTo(server mbox.Server, to mbox.Name, c *command, head []byte, at int) (*exchange, error) {
	b, err := s.to(server)
	if err != nil {
		return nil, s.refuseLiteral(c, err)
	}
	x := &exchange{tag: c.tag, hold: true, more: make(chan struct{}, 1), all: b == s.sel.at, removes: c.removes(), stores: to}
	k := &catenate{s: s, c: c, dst: b, x: x, open: make(map[mbox.Server]*backendConn)}
	defer func() {
		for _, so := range k.open {
			so.close()
		}
	}()
	if err := b.begin(x); err != nil {
		return nil, s.refuseLiteral(c, err)
	}
	b.out.put(head[:at])
	err = k.parts(head[at:])
	if err == nil {
		err = b.out.flush()
	}
	if errors.Is(err, imapwire.ErrSyntax) || errors.Is(err, errTooBig) || errors.Is(err, errUnclosed) {
		if err = s.giveUp(c, b, x, err); !errors.Is(err, errClient) {
			return nil, err
		}
	}
	if errors.Is(err, errAnswered) {
		err = s.refuseLiteral(c, nil)
	}
	if err != nil {
		// An incomplete command must not stay open at a backend.
		b.hangUp(err)
		if b.out.err != nil {
			err = b.lossError(err)
		}
		return nil, err
	}
	<-x.done
	if x.err != nil {
		return x, x.err
	}
	return x, b.awaitReplica(x)
}

// parts passes everything from the first part on.
func (k *catenate) parts(text []byte) error {
	p := imapwire.Parser{Data: bytes.Clone(text)}
	for {
		for p.Accept(' ') {
		}
		if p.Accept(')') {
			k.dst.out.put([]byte(")"))
			return k.s.streamOn(k.c, k.dst, k.x, p.Rest())
		}
		word, err := p.Astring(false)
		if err != nil || !p.Accept(' ') {
			return fmt.Errorf("%w: a part of the message is missing", imapwire.ErrSyntax)
		}
		if k.part {
			k.dst.out.put([]byte(" "))
		}
		k.part = true
		word = strings.ToUpper(word)
		if word == "UTF8" && k.s.enabled&utf8Accept != 0 && p.Accept('(') { // RFC 6855 section 4
			word = utf8Part
		} else {
			word += " "
		}
		literal := k.c.open && literalIsFirst(append([]byte(" "), p.Rest()...))
		switch word {
		case textPart, utf8Part:
			if !literal {
				return fmt.Errorf("%w: TEXT needs a literal", imapwire.ErrSyntax)
			}
			if err = k.text(word, k.c.lit); err == nil {
				err = k.grant()
			}
			if err == nil {
				err = k.s.copyLiteral(k.c, k.dst)
			}
			if err == nil {
				p = imapwire.Parser{Data: bytes.Clone(k.s.buf)}
			}
			if err == nil && word == utf8Part {
				if !p.Accept(')') {
					return fmt.Errorf("%w: a parenthesis is missing", imapwire.ErrSyntax)
				}
				_ = k.dst.out.puts(")") // the flush reports a failure
			}
		case "URL ":
			var link string
			if literal {
				link, err = k.literalURL()
				p = imapwire.Parser{Data: bytes.Clone(k.s.buf)}
			} else {
				link, err = p.Astring(false)
			}
			if err == nil {
				err = k.url(link)
			}
		default:
			err = fmt.Errorf("%w: unknown part of a message", imapwire.ErrSyntax)
		}
		if err != nil {
			return err
		}
	}
}

// text announces a part of the message, if there is room for it.
func (k *catenate) text(kind string, lit imapwire.Literal) error {
	if limit := k.s.cfg.Limits.Append; limit > 0 && k.size+lit.Size > limit {
		return errTooBig
	}
	k.size += lit.Size
	if lit.Binary {
		kind += "~"
	}
	if !k.dst.announce(k.x, fmt.Appendf(nil, "%s{%d}", kind, lit.Size), false) {
		return errAnswered
	}
	return nil
}

// grant lets the client send its next literal.
func (k *catenate) grant() error {
	if k.c.lit.NonSync {
		return nil
	}
	return k.s.say("+ Go ahead\r\n")
}

func (k *catenate) literalURL() (string, error) {
	if k.c.lit.Size > maxURL {
		return "", fmt.Errorf("%w: URL too long", errClient)
	}
	if err := k.grant(); err != nil {
		return "", err
	}
	var link []byte
	err := k.s.in.CopyN(k.c.lit.Size, func(b []byte) error { link = append(link, b...); return nil })
	if err != nil {
		return "", fmt.Errorf("%w: %w", errClient, err)
	}
	k.s.buf, err = k.s.nextLine(k.s.buf[:0], k.c)
	return string(link), err
}

// url sends one part given by URL.
func (k *catenate) url(link string) error {
	if strings.ContainsAny(link, "\r\n\x00") { // Cyrus writes it into its answer as it is
		return fmt.Errorf("%w: line break in a URL", imapwire.ErrSyntax)
	}
	part, ok := parsePart(link)
	if ext, err := mbox.EncodeUTF7(part.mailbox); err == nil && ext != "" { // also if only Cyrus understands the rest
		if k.s.utf8() {
			ext = part.mailbox
		}
		k.s.auditNamed(ext)
	}
	if ok {
		if part.mailbox == "" && part.validity == "" { // not a new mailbox of the same name
			part.validity = fmt.Sprint(k.s.sel.validity)
		}
		if server, ext := k.source(part.mailbox); server != "" {
			if sent, err := k.fetch(server, ext, part); sent || err != nil {
				return err
			}
		}
	}
	if imapwire.Quotable(link) {
		return k.dst.out.puts("URL " + imapwire.Quote(link))
	}
	if !k.dst.announce(k.x, fmt.Appendf(nil, "URL {%d}", len(link)), false) {
		return errAnswered
	}
	return k.dst.out.puts(link)
}

// source returns the server of a URL's mailbox and its name in this session, or nothing if the URL is left to the destination.
func (k *catenate) source(mailbox string) (server mbox.Server, ext string) {
	ext, err := mbox.EncodeUTF7(mailbox)
	understood := true // by the destination, if it has the mailbox
	switch {
	case err != nil, mailbox == "" && (k.s.sel.at == nil || k.s.sel.at == k.dst):
		return "", ""
	case mailbox == "":
		ext, understood = k.s.selectedName(), false
	case k.s.utf8():
		// Cyrus 3.10 and 3.12 then encode the name twice (imapd.c, catenate_url), and find no mailbox or another one.
		ext, understood = mailbox, ext == mailbox
	}
	e, err := k.s.resolve(ext)
	if err != nil || understood && k.s.srv.same(e.Location.Server(), k.dst.server) {
		return "", ""
	}
	return e.Location.Server(), ext
}

// fetch sends a part that lies at another server; sent is false if there is none, and an error means that
// the destination has been sent something incomplete.
func (k *catenate) fetch(server mbox.Server, ext string, part urlPart) (sent bool, err error) {
	so := k.open[server]
	if so == nil {
		if so, err = k.s.aside(server); err != nil {
			k.s.log().Warn("fetching a CATENATE part failed", "backend", server, "err", err)
			if errors.Is(err, errHomeLost) {
				return false, err
			}
			return false, nil
		}
		k.open[server] = so
	}
	validity, err := so.Examine(ext)
	if isOutage(err) {
		return false, k.sourceLost(server, false, err)
	}
	if err != nil || part.validity != "" && validity != part.validity {
		return false, nil
	}
	so.Net.SetDeadline(time.Now().Add(k.s.cfg.Limits.BackendStall))
	tag, err := so.Send("UID FETCH " + part.uid + " BODY.PEEK[" + part.section + "]" + part.partial)
	if err != nil {
		return false, k.sourceLost(server, false, err)
	}
	for {
		line, err := so.In.AppendLine(nil, maxTagged)
		if err != nil {
			return sent, k.sourceLost(server, sent, err)
		}
		if strings.HasPrefix(string(line), tag+" ") {
			return sent, nil
		}
		lit, more, err := imapwire.TrailingLiteral(line)
		if err != nil {
			return sent, k.sourceLost(server, sent, err)
		}
		if !more && !bytes.HasSuffix(line, []byte(` "")`)) { // an empty part is not sent as a literal
			continue
		}
		put := func([]byte) error { return nil }
		if !sent && bytes.Contains(line, []byte(" FETCH (")) && bytes.Contains(line, []byte("BODY[")) {
			if err := k.text(textPart, lit); err != nil { // the destination would take the message for commands
				return false, err
			}
			sent = true
			put = func(b []byte) error {
				k.dst.out.put(b)
				k.dst.extend()
				so.Net.SetDeadline(time.Now().Add(k.s.cfg.Limits.BackendStall))
				return nil
			}
		}
		if err := so.In.CopyN(lit.Size, put); err != nil {
			return sent, k.sourceLost(server, sent, err)
		}
	}
}

// sourceLost is the error after the connection to the server of a part has failed. With nil, the destination refuses the URL.
func (k *catenate) sourceLost(server mbox.Server, sent bool, err error) error {
	if k.s.waitsFor(server) {
		return errors.Join(errHomeLost, errBackendDown, err)
	}
	if !sent {
		return nil
	}
	return errors.Join(errBackendDown, err)
}

// urlPart is what a URL of a part of a message names (RFC 5092). The mailbox is in UTF-8, and empty for the selected one.
type urlPart struct{ mailbox, validity, uid, section, partial string }

// parsePart reads "/mailbox;UIDVALIDITY=v/;UID=n/;SECTION=s/;PARTIAL=from.count". URLs that name a
// server are not ours to follow.
//
// Cyrus: each of these slashes is optional (imapurl.c, imapurl_fromURL).
func parsePart(link string) (part urlPart, ok bool) {
	if strings.HasPrefix(link, "//") || strings.HasPrefix(link, "imap://") {
		return part, false
	}
	pieces := strings.Split(strings.ReplaceAll(strings.TrimPrefix(link, "/"), "/;", ";"), ";")
	var err error
	if part.mailbox, err = url.PathUnescape(pieces[0]); err != nil {
		return part, false
	}
	for _, piece := range pieces[1:] {
		key, value, _ := strings.Cut(piece, "=")
		if value, err = url.PathUnescape(value); err != nil || strings.ContainsAny(value, "]\r\n\x00") {
			return part, false
		}
		switch strings.ToUpper(key) {
		case "UIDVALIDITY":
			part.validity = value
		case "UID":
			part.uid = value
		case "SECTION":
			part.section = value
		case "PARTIAL":
			if strings.Trim(value, "0123456789.") != "" {
				return part, false
			}
			if !strings.Contains(value, ".") { // up to the end, but FETCH needs a length
				value += "." + strconv.Itoa(math.MaxInt32)
			}
			part.partial = "<" + value + ">"
		case "EXPIRE", "URLAUTH": // the user's own rights apply
		default:
			return part, false
		}
	}
	return part, part.uid != "" && strings.Trim(part.uid, "0123456789") == ""
}
