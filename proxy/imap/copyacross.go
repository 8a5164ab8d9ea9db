package imap

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// maxCopy bounds the messages of one COPY or MOVE between servers. Cyrus stages them all, and then locks the destination
// until it has stored the last (imapd.c, cmd_append).
const maxCopy = 100_000

// message is one to be copied.
type message struct {
	uid   uint32
	flags string // without \Recent, with parentheses
	date  string // quoted
}

// transfer is one COPY or MOVE between servers: one APPEND of all messages at the destination,
// which makes it all or nothing (RFC 3502), fed from a FETCH at the source.
type transfer struct {
	s        *session
	src, dst *conn
	to       string // destination, as the client named it
	toName   mbox.Name
	move     bool
	dryRun   bool // the APPEND is canceled after its last message
	list     []message
	pending  map[uint32]message // of the current FETCH, not copied yet
	copied   []uint32           // in the order of the APPEND
	x        *exchange          // the APPEND
	stored   copyUID            // once it has succeeded; only from is set if it has not named the copies
	carrying time.Duration      // how long carryAnnotations took
	err      error
}

// copyAcross executes a COPY or MOVE whose destination is on another server. Order matters: nothing
// is removed here before the destination has said that it holds the copies. A duplicate is
// acceptable, a loss is not.
func (s *session) copyAcross(c *command, set, ext string, to mbox.Entry) error {
	byUID := strings.HasPrefix(c.name, "UID ")
	move := strings.HasSuffix(c.name, "MOVE")
	if err := s.mayCopy(to, move); err != nil {
		return err
	}
	if move { // a switchover between the copy and the expunge would leave both
		defer s.sel.at.postponeDrain()()
	}
	t := &transfer{s: s, src: s.sel.at, to: ext, toName: to.Name, move: move}
	verb := "FETCH "
	if byUID {
		verb = "UID FETCH "
	}
	if err := t.survey(verb + set); err != nil {
		return err
	}
	if len(t.list) == 0 {
		if byUID || set == "$" { // RFC 5182 section 2.1
			return ok("Nothing to copy")
		}
		return no("", "No matching messages")
	}
	if err := t.copyTo(to.Location.Server()); err != nil {
		return err
	}
	if len(t.copied) == 0 {
		return ok("Nothing to copy") // all of them have vanished meanwhile
	}
	code := ""
	if s.rights(to).Has(mbox.Read) {
		code = joinCopyUIDs([]copyUID{t.stored})
	}
	if !move {
		return okCode(code, "Completed")
	}
	if code != "" {
		s.writeRaw([]byte("* OK [" + code + "] Copied\r\n"))
	}
	return t.src.removeCopied(formatSet(t.copied))
}

// survey asks the source which messages there are, with what has to be kept of each.
func (t *transfer) survey(fetch string) error {
	tooMany := false
	x := &exchange{all: true, take: func(line []byte) bool {
		m, ok := parseSurvey(line)
		if !ok {
			return false
		}
		if tooMany = tooMany || len(t.list) == maxCopy; !tooMany {
			t.list = append(t.list, m)
		}
		return true
	}}
	if err := t.src.run(x, fetch+" (UID FLAGS INTERNALDATE)"); err != nil {
		return err
	}
	if st, _, _ := imapwire.ParseStatus(x.tagged); st != imapwire.OK {
		return refusalOf(x.tagged)
	}
	if tooMany {
		return no("LIMIT", fmt.Sprintf("At most %d messages can be copied to another server at a time", maxCopy))
	}
	return nil
}

// fetchItems returns the items of a FETCH response by their names in upper case, nil for any other line.
func fetchItems(line []byte) map[string]string {
	_, rest, _ := bytes.Cut(line, []byte(" FETCH "))
	p := imapwire.Parser{Data: rest}
	list, err := p.List()
	if err != nil {
		return nil
	}

	items := make(map[string]string)
	for i := 0; i+1 < len(list); i += 2 {
		items[strings.ToUpper(list[i])] = list[i+1]
	}
	return items
}

// parseSurvey reads "* n FETCH (UID n FLAGS (...) INTERNALDATE "...")", in any order. A line that lacks
// one of them is news about another message, and for the client.
func parseSurvey(line []byte) (m message, ok bool) {
	for name, value := range fetchItems(line) {
		switch name {
		case "UID":
			n, err := strconv.ParseUint(value, 10, 32)
			if err != nil {
				return m, false
			}
			m.uid = uint32(n)
		case "FLAGS":
			flags := slices.DeleteFunc(strings.Fields(strings.Trim(value, "()")), func(f string) bool { return strings.EqualFold(f, `\Recent`) })
			m.flags = "(" + strings.Join(flags, " ") + ")"
		case "INTERNALDATE":
			m.date = imapwire.Quote(value)
		}
	}
	return m, m.uid != 0 && m.flags != "" && m.date != ""
}

// copyTo streams the messages to a server, and waits for its replica.
func (t *transfer) copyTo(server mbox.Server) error {
	annotated, err := t.findAnnotations()
	if err != nil {
		return err
	}
	if t.dst == nil {
		if t.dst, err = t.s.to(server); err != nil {
			return err
		}
	}
	if len(t.list) > 1 && !t.dst.caps.Has("MULTIAPPEND") {
		return no("CANNOT", "The destination server does not support MULTIAPPEND; copy one message at a time")
	}

	t.x = &exchange{hold: true, more: make(chan struct{}, 1), stores: t.toName}
	if err := t.dst.begin(t.x); err != nil {
		return err
	}
	err = t.fetchBodies()
	if err != nil || len(t.copied) == 0 {
		// Without its last line the APPEND does not exist.
		refused := t.refusal()
		t.s.drop(t.dst)
		if refused != nil && !errors.Is(err, errHomeLost) {
			err = refused
		}
		return err
	}
	if t.dryRun {
		return t.cancel()
	}
	t.dst.write([]byte("\r\n"))
	<-t.x.done
	if t.x.err != nil {
		return t.x.err // the outcome is unknown
	}
	st, code, _ := imapwire.ParseStatus(t.x.tagged)
	t.s.srv.metrics.atBackend(t.dst.server, st)
	if st != imapwire.OK {
		return refusalOf(t.x.tagged)
	}

	t.stored.from = formatSet(t.copied)
	if words := strings.Fields(code); len(words) == 3 && words[0] == "APPENDUID" && countSet(words[2]) == len(t.copied) {
		t.stored.validity, t.stored.to = words[1], words[2]
	}
	if annotated {
		defer t.dst.postponeDrain()() // as in awaitReplica
		_, err = t.carryAnnotations(t.toName, t.copied, errNotCarried)
	}
	return cmp.Or(t.dst.awaitReplica(t.x), err)
}

// cancel ends the APPEND with an empty message (RFC 3502 section 6.3.11), and returns the refusal of an earlier one.
//
// Cyrus: it requests a literal only if the earlier messages are valid. 3.10 does not read the rest of the line after an empty one
// (imapd.c, cmd_append), so the connection is closed.
func (t *transfer) cancel() error {
	defer t.s.drop(t.dst)
	if t.dst.announce(t.x, []byte(" {0}"), false) {
		return nil
	}
	return t.refusal()
}

// fetchBodies feeds the APPEND, in batches whose UID sets Cyrus accepts.
func (t *transfer) fetchBodies() error {
	items := "UID BODY.PEEK[]"
	if t.src.caps.Has(annotateCapability) {
		items = "UID " + allAnnotations + " BODY.PEEK[]"
	}

	for messages := range slices.Chunk(t.list, maxRanges) {
		uids := make([]uint32, len(messages))
		t.pending = make(map[uint32]message, len(messages))
		for i, m := range messages {
			uids[i], t.pending[m.uid] = m.uid, m
		}

		fetch := &exchange{all: true, stream: t.body, take: func([]byte) bool { return false }} // with take, it outlasts its client
		err := t.src.run(fetch, "UID FETCH "+formatSet(uids)+" ("+items+")")
		switch {
		case err != nil:
			return err
		case t.err != nil:
			return t.err
		case !fetch.succeeded():
			return refusalOf(fetch.tagged)
		}
	}
	return nil
}

// refusal returns the destination's answer if it has come before its time.
func (t *transfer) refusal() error {
	if !t.x.ended() {
		return nil
	}
	if t.x.err != nil {
		return fmt.Errorf("%w: %w", errBackendDown, t.x.err)
	}
	return refusalOf(t.x.tagged)
}

// body passes one message from the source to the destination. It runs on the source's pump.
func (t *transfer) body(head []byte) (bool, error) {
	if !bytes.Contains(head, []byte(" FETCH (")) {
		return false, nil
	}
	line, lit, more, err := t.readToBody()
	if err != nil {
		return true, err
	}
	if more { // complete the response, so that it parses
		line = append(line[:bytes.LastIndexByte(line, ' ')+1], "NIL)"...)
	}
	items := fetchItems(line)
	m, wanted := t.wanted(items)
	if !more {
		if wanted {
			t.fail(fmt.Errorf("message %d has no body as a literal", m.uid))
		} else {
			t.s.writeRaw(append(line, "\r\n"...)) // news about a message
		}
		return true, nil
	}
	if !wanted {
		t.fail(errors.New("the backend sent an unrequested message, or one without a UID"))
	}
	put := func([]byte) error { return nil }
	if t.err == nil {
		delete(t.pending, m.uid)
		t.open(m, items["ANNOTATION"], lit.Size)
	}
	if t.err == nil {
		put = t.dst.out.put
	}
	// A destination that is lost is noticed at the end; the source's answer is read in any case.
	wait := t.src.in.OnWait
	t.src.in.OnWait = func() { t.dst.out.flush(); t.src.anew() }
	err = t.src.in.CopyN(lit.Size, func(p []byte) error {
		put(p)
		t.src.extend()
		t.dst.extend() // it cannot answer yet
		return nil
	})
	t.src.in.OnWait = wait
	if err != nil {
		return true, err
	}
	if t.dst.out.err != nil {
		t.fail(fmt.Errorf("%w: %w", errBackendDown, t.dst.lossError(t.dst.out.err)))
	}
	return true, t.src.in.CopyResponse(func([]byte) error { return nil })
}

// readToBody reads a FETCH response to its end or, if more is set, to the announcement of a literal that it leaves unread.
// That is the body, unless the transfer has failed. Cyrus: annotations precede the body (index.c, index_fetchreply).
func (t *transfer) readToBody() (text []byte, lit imapwire.Literal, more bool, err error) {
	for {
		line, err := t.src.in.AppendLine(nil, maxTaken)
		if err != nil {
			return nil, lit, false, err
		}
		text = append(text, line...)
		lit, more, err = imapwire.TrailingLiteral(line)
		if err != nil || !more || bodyLiteral.Match(line) {
			return text, lit, more, err
		}
		if lit.Size > int64(maxTaken-len(text)) {
			t.fail(errAnnotationsTooBig)
			return text, lit, true, nil
		}

		text = append(text, "\r\n"...)
		if err := t.src.in.CopyN(lit.Size, func(p []byte) error { text = append(text, p...); return nil }); err != nil {
			return nil, lit, false, err
		}
	}
}

var bodyLiteral = regexp.MustCompile(`(?i)BODY\[\] ~?\{\d+\}$`)

// wanted finds the message whose body a FETCH response has.
func (t *transfer) wanted(items map[string]string) (message, bool) {
	_, hasBody := items["BODY[]"]
	uid, err := strconv.ParseUint(items["UID"], 10, 32)
	m, pending := t.pending[uint32(uid)]
	return m, hasBody && err == nil && pending
}

// annotations returns the argument of APPEND for the fetched annotations of a message.
func (t *transfer) annotations(fetched string) ([]byte, error) {
	if !t.src.caps.Has(annotateCapability) {
		return nil, nil
	}
	arg, err := annotationArgument(fetched)
	if arg != nil && !t.dst.caps.Has(annotateCapability) {
		return nil, errNoAnnotations
	}
	return arg, err
}

// open announces one message at the destination.
func (t *transfer) open(m message, fetchedAnnotations string, size int64) {
	annotations, err := t.annotations(fetchedAnnotations)
	if err != nil {
		t.fail(err)
		return
	}
	if t.x.ended() {
		t.fail(errLost) // refused already; what it said is told at the end
		return
	}
	var b []byte
	if len(t.copied) == 0 {
		b = appendName([]byte(t.x.tag+" APPEND"), t.to)
	}
	pieces := imapwire.SplitCommand(fmt.Appendf(b, " %s %s%s {%d}\r\n", m.flags, m.date, annotations, size))
	if pieces == nil {
		t.fail(errMisplaced)
		return
	}
	for _, piece := range pieces[:len(pieces)-1] { // the last is empty: the body follows
		if !t.dst.announce(t.x, bytes.TrimSuffix(piece, []byte("\r\n")), false) {
			t.fail(errLost)
			return
		}
	}
	t.copied = append(t.copied, m.uid)
}

func (t *transfer) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

// maxRanges keeps a set of UIDs below 128 KiB. Cyrus: maxword.
const maxRanges = 5000

// removeCopied ends a MOVE or REPLACE: a set of UIDs is expunged from the selected mailbox, and nothing else.
func (c *conn) removeCopied(set string) error {
	if err := c.expungeAll(set); err != nil {
		return err
	}
	return ok("Completed")
}

func (c *conn) expungeAll(set string) error {
	for ranges := range slices.Chunk(strings.Split(set, ","), maxRanges) {
		if err := c.expunge(strings.Join(ranges, ",")); err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) expunge(set string) error {
	for _, cmd := range []string{"UID STORE " + set + ` +FLAGS.SILENT (\Deleted)`, "UID EXPUNGE " + set} {
		x := &exchange{all: true, removes: true, effect: changesMailbox}
		err := c.run(x, cmd)
		if err != nil {
			return fmt.Errorf("%w: %w", no("UNAVAILABLE", "The messages were copied, but the server of this mailbox was lost before they were removed here"), err)
		}
		if st, _, text := imapwire.ParseStatus(x.tagged); st != imapwire.OK {
			_ = c.run(&exchange{all: true}, "UID STORE "+set+` -FLAGS.SILENT (\Deleted)`) // the command fails in any case
			return no("CANNOT", "The messages were copied but not removed here: "+text)
		}
	}
	return nil
}

// formatSet writes UIDs, in their order, as a sequence set.
func formatSet(uids []uint32) string {
	var b strings.Builder
	for i := 0; i < len(uids); {
		j := i
		for j+1 < len(uids) && uids[j+1] == uids[j]+1 {
			j++
		}
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(strconv.FormatUint(uint64(uids[i]), 10))
		if j > i {
			b.WriteByte(':')
			b.WriteString(strconv.FormatUint(uint64(uids[j]), 10))
		}
		i = j + 1
	}
	return b.String()
}

// countSet returns how many numbers a set of ascending ranges without "*" holds.
func countSet(set string) int {
	n := 0
	for part := range strings.SplitSeq(set, ",") {
		from, to, isRange := strings.Cut(part, ":")
		a, err := strconv.ParseUint(from, 10, 32)
		if err != nil {
			return -1
		}
		b := a
		if isRange {
			if b, err = strconv.ParseUint(to, 10, 32); err != nil || b < a {
				return -1
			}
		}
		n += int(b-a) + 1
	}
	return n
}
