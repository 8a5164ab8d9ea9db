package imap

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// maxSet is the longest set of messages that we put in a command. Cyrus: maxword is 128 KiB.
const maxSet = 32 << 10

var errUnsteady = errors.New("the mailbox changed while it was being compared")

// changes is the difference between a session's snapshot and its mailbox on a new connection. Only commands by number are sent
// there before the client knows it, because the others may renumber the messages.
type changes struct {
	conn *conn
	was  snapshot
	now  mailboxState
	ext  string // the mailbox's name

	// What the backend has said so far.
	exists                   uint32
	flags, permanent, recent []byte
	first                    uint32      // the sequence number of found[0]
	found                    []messageID // in the snapshot's window
	flagged                  []uint32    // messages whose new flags it has reported, and will not again
	searched                 string      // the result of SEARCH
	renumbered               bool

	gone    []int  // positions in was.newest
	changed string // the set of messages whose flags may have changed
}

// findChanges selects the session's mailbox at its backend and compares it with the snapshot. The client sees nothing of that.
func (s *session) findChanges(e mbox.Entry) (_ *changes, err error) {
	ext, ok := s.view.External(e.Name) // ENABLE may have changed the encoding since SELECT
	if !ok {
		return nil, mailboxGone
	}
	b, err := s.to(e.Location.Server())
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.drop(b)
		}
	}()
	if !b.canResume() {
		return nil, &closure{reasonUnsupported, "UNAVAILABLE", "Mailbox server has changed, reconnect"}
	}
	if err := s.checkAccount(); err != nil {
		return nil, err
	}
	ch := &changes{conn: b, ext: string(ext)}
	s.sel.at.mu.Lock()
	ch.was = s.sel.at.snap
	s.sel.at.mu.Unlock()
	if err := ch.open(s.sel); err != nil {
		return nil, err
	}
	if first, last := ch.was.window(ch.exists); first <= last {
		ch.first = first
		if _, err := ch.ask(fmt.Sprintf("FETCH %d:%d (UID EMAILID)", first, last)); err != nil {
			return nil, err
		}
		if len(ch.found) != int(last-first+1) {
			return nil, errUnsteady
		}
	}
	var refusal *closure
	if ch.gone, refusal = ch.was.compare(ch.now, ch.found); refusal != nil {
		return nil, refusal
	}
	return ch, ch.findFlags(s)
}

// open repeats the client's SELECT or EXAMINE.
func (ch *changes) open(sel selection) error {
	verb := "SELECT"
	if sel.examined {
		verb = "EXAMINE"
	}
	code, err := ch.ask(string(appendName([]byte(verb), ch.ext)))
	if r, ok := errors.AsType[*result](err); ok && r.code != "UNAVAILABLE" && r.code != "INUSE" && r.code != "SERVERBUG" {
		return mailboxGone
	}
	if err == nil && sel.fixed != (imapwire.CodeName(code) == "READ-ONLY") {
		return &closure{reasonMailbox, "UNAVAILABLE", "Your rights to the mailbox have changed, reconnect"}
	}
	return err
}

// ask runs a command and returns the response code of its OK.
func (ch *changes) ask(command string) (code string, err error) {
	x := &exchange{quiet: true, take: ch.take, stall: ch.conn.s.cfg.Limits.BackendReply}
	if err := ch.conn.run(x, command); err != nil {
		return "", err
	}
	st, code, _ := imapwire.ParseStatus(x.tagged)
	switch {
	case st != imapwire.OK:
		return "", refusalOf(x.tagged)
	case ch.renumbered:
		return "", errUnsteady
	}
	return code, nil
}

// take notes an untagged response.
func (ch *changes) take(line []byte) bool {
	first, rest := imapwire.CutWord(line[len("* "):])
	second, _ := imapwire.CutWord(rest)
	is := func(word []byte, name string) bool { return bytes.EqualFold(word, []byte(name)) }
	switch {
	case is(first, "FLAGS"):
		ch.flags = line
	case isPermanentFlags(line):
		ch.permanent = line
	case is(first, "OK"):
		ch.now.note(line)
	case is(first, "ESEARCH"):
		ch.searched = searchResult(string(line))
	case is(first, "VANISHED"), is(second, "EXPUNGE"):
		ch.renumbered = true
	case is(second, "EXISTS"):
		ch.exists = uint32(number(string(first)))
	case is(second, "RECENT"):
		ch.recent = line
	case is(second, "FETCH"):
		f, ok := parseFetch(line)
		if f.identified && f.seq == ch.first+uint32(len(ch.found)) {
			ch.found = append(ch.found, f.messageID)
		}
		if !ok || f.news != "" {
			ch.flagged = append(ch.flagged, f.seq)
		}
	}
	return true
}

// searchResult returns the set in an ESEARCH response, "" if it has none.
func searchResult(line string) string {
	words := strings.Fields(line)
	if i := slices.Index(words, "ALL"); i >= 0 && i+1 < len(words) {
		return words[i+1]
	}
	return ""
}

// kept is the number of the client's messages that are still there.
func (ch *changes) kept() uint32 { return ch.was.count - uint32(len(ch.gone)) }

// findFlags determines the messages that have changed since the session selected the mailbox.
func (ch *changes) findFlags(s *session) error {
	all := "1:" + strconv.Itoa(int(ch.kept()))
	since := "MODSEQ " + strconv.FormatUint(ch.was.modseq+1, 10)
	criteria := ""
	switch {
	case ch.kept() == 0 || ch.now.modseq == ch.was.modseq:
	case s.enabled&condstore != 0:
		criteria = since
	case ch.kept() <= snapshotSize: // cheaper than another login
		ch.searched = all
	default:
		// Cyrus: from 3.10 on, SEARCH MODSEQ turns CONDSTORE on permanently (imapd.c, condstore_enabled).
		if uids, err := ch.searchAside(s, since); err != nil || len(uids) > maxSet {
			ch.searched = all
		} else if uids != "" {
			criteria = "UID " + uids
		}
	}
	if criteria != "" {
		if _, err := ch.ask("SEARCH RETURN (ALL) " + all + " " + criteria); err != nil {
			return err
		}
	}
	slices.Sort(ch.flagged)
	ch.changed = strings.Trim(ch.searched+","+formatSet(slices.Compact(ch.flagged)), ",")
	if len(ch.changed) > maxSet {
		ch.changed = "1:" + strconv.Itoa(int(ch.exists))
	}
	return nil
}

// searchAside returns the UIDs that match, found on a second connection.
func (ch *changes) searchAside(s *session, criteria string) (uids string, err error) {
	so, err := s.aside(ch.conn.server)
	if err != nil {
		return "", err
	}
	defer so.close()
	validity, err := so.Examine(ch.ext)
	if err != nil || number(validity) != int64(ch.now.validity) {
		return "", cmp.Or(err, errUnsteady)
	}
	untagged, err := so.Run("UID SEARCH RETURN (ALL) " + criteria)
	i := slices.IndexFunc(untagged, func(line string) bool { return strings.HasPrefix(line, "* ESEARCH ") })
	if err != nil || i < 0 {
		return "", cmp.Or(err, errUnsteady)
	}
	return searchResult(untagged[i]), nil
}

// adopt gives the connection the state that a client's SELECT would have. Its snapshot stays stale until the client has been
// told everything.
func (ch *changes) adopt(e mbox.Entry) {
	c := ch.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	c.census = census{entry: e, messages: int(ch.exists)}
	c.startSnapshot(ch.now)
	c.snap.stale = true
}

// report returns the responses that bring the client's sequence numbers up to date.
func (ch *changes) report(enabled extensions) []byte {
	out := slices.Concat(ch.flags, ch.permanent)
	if enabled&qresync != 0 && len(ch.gone) > 0 {
		uids := make([]uint32, len(ch.gone))
		for i, at := range ch.gone {
			uids[i] = ch.was.newest[at].uid
		}
		out = fmt.Appendf(out, "* VANISHED %s\r\n", formatSet(uids))
	} else {
		older := int(ch.was.count) - len(ch.was.newest)
		for _, at := range slices.Backward(ch.gone) {
			out = fmt.Appendf(out, "* %d EXPUNGE\r\n", older+at+1)
		}
	}
	if ch.exists != ch.kept() {
		out = fmt.Appendf(out, "* %d EXISTS\r\n", ch.exists)
	}
	return append(out, ch.recent...)
}

// relayFlags sends the client the flags of the changed messages, and takes a snapshot. It reports whether that worked.
func (ch *changes) relayFlags(enabled extensions) bool {
	if ch.changed != "" {
		items := " (UID FLAGS)"
		if enabled&condstore != 0 {
			items = " (UID FLAGS MODSEQ)"
		}
		x := &exchange{all: true, brief: true}
		err := ch.conn.run(x, "FETCH "+ch.changed+items)
		if st, _, _ := imapwire.ParseStatus(x.tagged); err != nil || st != imapwire.OK {
			return false
		}
	}
	ch.conn.renewSnapshot()
	return ch.conn.broken() == nil || ch.conn.survivable()
}
