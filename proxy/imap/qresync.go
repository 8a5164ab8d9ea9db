package imap

import (
	"bytes"
	"cmp"
	"regexp"
	"strings"
	"sync"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// A QRESYNC client learns of removed messages from VANISHED (EARLIER) (RFC 7162 section 3.2.10). If it may have synchronized with
// another server, the frontend replaces that response with every requested UID that no message has (section 5.1).
//
// Cyrus: it reports its own expunge records, and all gaps only to a client that is older than its last purge (index.c,
// index_vanished). A copy has no record of what its source had purged or never replicated, nor the mod-sequence of that purge.

const vanishedEarlier = "* VANISHED (EARLIER) "

var (
	selectResync = regexp.MustCompile(`(?i)QRESYNC \("?(\d+)"? (\d+)(?: ([\d:,*]+))?`)
	fetchResync  = regexp.MustCompile(`(?i)^ ([\d:,*]+) .*\([^()]*CHANGEDSINCE (\d+)[^()]*\)$`)
	vanishedWord = regexp.MustCompile(`(?i)^VANISHED | VANISHED`)
)

// watchResync makes the exchange of a SELECT or EXAMINE drop the backend's list of changes if that may be incomplete. finish,
// to be called when the mailbox is open, then sends a complete one (RFC 7162 section 3.2.5.1).
func (s *session) watchResync(x *exchange, parameters []byte, e mbox.Entry) (finish func() error) {
	if s.enabled&qresync == 0 {
		return func() error { return nil }
	}

	match := selectResync.FindStringSubmatch(string(parameters))
	incomplete := sync.OnceValue(func() bool { // another session can change the tenure
		t := s.srv.tenures.note(e, e.Location.Server(), x.state)
		return match != nil && number(match[1]) == int64(x.state.validity) && !t.covers(uint64(number(match[2])), x.state)
	})
	x.take = func(line []byte) bool { return x.state.modseq != 0 && isChange(line) && incomplete() }

	return func() error {
		if x.state.modseq == 0 || !incomplete() {
			return nil
		}
		uids := cmp.Or(match[3], "1:*")
		if err := s.sendGaps(uids, x.state.uidNext); err != nil {
			return err
		}
		return s.sel.at.query("UID FETCH "+uids+" (FLAGS) (CHANGEDSINCE "+match[2]+")", nil)
	}
}

// isChange reports whether a response is a FETCH or a VANISHED (EARLIER).
func isChange(line []byte) bool {
	_, rest := imapwire.CutWord(line[len("* "):])
	return bytes.HasPrefix(rest, []byte("FETCH ")) || bytes.HasPrefix(line, []byte(vanishedEarlier))
}

// uidFetch executes UID FETCH, which can have the modifier VANISHED (RFC 7162 section 3.2.6).
func (s *session) uidFetch(c *command) error {
	if s.enabled&qresync == 0 || !s.modseq {
		return s.relay(c)
	}

	b := s.sel.at
	b.mu.Lock()
	opened := b.snap.mailboxState
	b.mu.Unlock()
	e, _ := s.active(s.sel.name)
	uids, since, plain := parseFetchResync(string(c.line[c.args:]))
	if plain == "" || s.srv.tenures.note(e, b.server, opened).covers(since, opened) {
		return s.relay(c)
	}

	b.drain() // the responses to earlier commands come first
	if err := s.sendGaps(uids, opened.uidNext); err != nil {
		return err
	}
	if since < opened.modseq { // a later client may also know later UIDs, which the backend reports
		c.line = append(c.line[:c.args], plain...)
	}
	return s.relay(c)
}

// parseFetchResync also returns the arguments without the modifier VANISHED, or "" if they lack it.
func parseFetchResync(args string) (uids string, since uint64, plain string) {
	match, at := fetchResync.FindStringSubmatch(args), strings.LastIndexByte(args, '(')+1
	if match == nil || !vanishedWord.MatchString(args[at:]) {
		return "", 0, ""
	}
	return match[1], uint64(number(match[2])), args[:at] + vanishedWord.ReplaceAllString(args[at:], "")
}

// sendGaps reports those of the UIDs below uidNext that the selected mailbox does not have.
func (s *session) sendGaps(uids string, uidNext uint32) error {
	var result string
	err := s.sel.at.query("UID SEARCH RETURN (ALL) ALL", func(line []byte) bool {
		isResult := imapwire.HasPrefixFold(line, "* ESEARCH ")
		if isResult {
			result = string(line)
		}
		return isResult
	})
	if err != nil || result == "" { // that is not an empty mailbox
		return cmp.Or[error](err, no("UNAVAILABLE", "The mailbox cannot be searched now, try again later"))
	}

	if gone := parseUIDs(uids, uidNext).without(parseUIDs(searchResult(result), uidNext)); len(gone) > 0 {
		s.writeRaw([]byte(vanishedEarlier + gone.String() + "\r\n"))
	}
	return nil
}

// query runs a command in the selected mailbox. The client gets the untagged responses that take does not want.
func (c *conn) query(command string, take func(line []byte) bool) error {
	x := &exchange{all: true, take: take}
	if err := c.run(x, command); err != nil || x.succeeded() {
		return err
	}
	return refusalOf(x.tagged)
}
