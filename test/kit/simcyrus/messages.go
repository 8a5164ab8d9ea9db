package simcyrus

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// This file has the commands on messages, as far as the tests and the frontends use them (RFC 3501).

// selection is the selected mailbox, with the messages that its client knows.
type selection struct {
	entry
	uids   []uint32
	useUID bool // for the present command
}

var errNotSelected = errors.New("Please select a mailbox first")

func (s *session) selectMailbox(words value) error {
	s.selected = nil
	examines := words.at(0).upper() == "EXAMINE"
	e, m, err := s.openWith(words.at(1), mbox.Read, !examines)
	if err != nil {
		return err
	}

	e.validity = m.validity
	s.selected = &selection{entry: e}
	for _, r := range m.live() {
		s.selected.uids = append(s.selected.uids, r.uid)
	}
	s.out.send(fmt.Sprintf("* %d EXISTS\r\n* 0 RECENT\r\n* FLAGS (\\Deleted \\Seen)\r\n* OK [UIDVALIDITY %d] Ok\r\n* OK [UIDNEXT %d] Ok\r\n"+
		"* OK [MAILBOXID (%s)] Ok", len(s.selected.uids), m.validity, m.lastUID+1, e.id))
	s.code = "[READ-WRITE] "
	if examines {
		s.code = "[READ-ONLY] "
	}
	return nil
}

func (s *session) unselect(value) error {
	s.selected = nil
	return nil
}

// reopen fails once the name belongs to a mailbox with another UIDVALIDITY (index.c, index_lock).
func (s *session) reopen(write bool) (*mailbox, error) {
	if s.selected == nil {
		return nil, errNotSelected
	}
	_, m, err := s.open(s.selected.name, write)
	if err == nil && m.validity != s.selected.validity {
		return nil, errNonexistent
	}
	return m, err
}

// reportChanges follows index.c, index_tellchanges.
func (s *session) reportChanges() {
	m, err := s.reopen(false)
	if err != nil {
		return
	}

	known := s.selected.uids
	s.selected.uids = nil
	for _, r := range m.live() {
		s.selected.uids = append(s.selected.uids, r.uid)
	}
	kept := len(known)
	for i, uid := range slices.Backward(known) {
		if _, found := slices.BinarySearch(s.selected.uids, uid); !found {
			s.out.send(fmt.Sprintf("* %d EXPUNGE", i+1))
			kept--
		}
	}
	if len(s.selected.uids) > kept {
		s.out.send(fmt.Sprintf("* %d EXISTS", len(s.selected.uids)))
	}
}

func (s *session) byUID(words value) error {
	words.items = words.items[1:]
	run := map[string]func(value) error{"FETCH": s.fetch, "STORE": s.storeFlags, "COPY": s.copyMessages, "EXPUNGE": s.expunge,
		"SEARCH": s.search}[words.at(0).upper()]
	switch {
	case run == nil:
		return s.notModelled(s.line)
	case s.selected == nil:
		return errNotSelected
	}

	s.selected.useUID = true
	defer func() { s.selected.useUID = false }()
	return run(words)
}

// eachMessage calls do with the number and the record of each message of a sequence set.
func (s *session) eachMessage(m *mailbox, set string, do func(number int, r *record)) {
	for i, uid := range s.selected.uids {
		key := uint64(i + 1)
		if s.selected.useUID {
			key = uint64(uid)
		}
		if r := m.find(uid); r != nil && !r.expunged && inSet(set, key) {
			do(i+1, r)
		}
	}
}

func inSet(set string, n uint64) bool {
	for part := range strings.SplitSeq(set, ",") {
		first, last, isRange := strings.Cut(part, ":")
		low, high := value{text: first}.number(), value{text: last}.number()
		if n == low || isRange && n > low && (n <= high || last == "*") {
			return true
		}
	}
	return false
}

func (s *session) fetch(words value) error {
	const subject = "[HEADER.FIELDS (SUBJECT)]"
	m, err := s.reopen(false)
	if err != nil {
		return err
	}
	if slices.Equal(words.at(2).texts(), []string{"UID", "RFC822.SIZE"}) { // index.c, index_fetchreply
		s.eachMessage(m, words.at(1).text, func(number int, r *record) {
			s.out.send(fmt.Sprintf("* %d FETCH (UID %d RFC822.SIZE %d)", number, r.uid, len(m.files[r.uid])))
		})
		return nil
	}
	if words.at(2).text == "BODY.PEEK[]" {
		s.eachMessage(m, words.at(1).text, func(number int, r *record) {
			s.out.send(fmt.Sprintf("* %d FETCH (UID %d BODY[] %s)", number, r.uid, s.out.quote(m.files[r.uid])))
		})
		return nil
	}
	if words.at(2).text != "BODY.PEEK"+subject {
		return s.notModelled(s.line)
	}

	s.eachMessage(m, words.at(1).text, func(number int, r *record) {
		field := s.out.quote(headerField(m.files[r.uid], "Subject") + "\r\n")
		s.out.send(fmt.Sprintf("* %d FETCH (UID %d BODY%s %s)", number, r.uid, subject, field))
	})
	return nil
}

// search knows only SINCE DATE HEADER NAME TEXT. Every message is new enough.
func (s *session) search(words value) error {
	m, err := s.reopen(false)
	if err != nil {
		return err
	}
	if len(words.items) != 6 || words.at(1).upper() != "SINCE" || words.at(3).upper() != "HEADER" {
		return s.notModelled(s.line)
	}

	found := []string{"* SEARCH"}
	s.eachMessage(m, "1:*", func(_ int, r *record) {
		if strings.Contains(headerField(m.files[r.uid], words.at(4).text), words.at(5).text) {
			found = append(found, fmt.Sprint(r.uid))
		}
	})
	s.out.send(strings.Join(found, " "))
	return nil
}

func (s *session) storeFlags(words value) error {
	m, err := s.reopen(true)
	if err != nil {
		return err
	}
	if words.at(2).upper() != "+FLAGS.SILENT" {
		return s.notModelled(s.line)
	}

	s.eachMessage(m, words.at(1).text, func(_ int, r *record) {
		r.flags = appendNew(slices.Clone(r.flags), words.at(3).texts()...)
		m.touch(r)
	})
	s.commit(s.selected.name, m)
	return nil
}

func (s *session) expunge(words value) error {
	m, err := s.reopen(true)
	if err != nil {
		return err
	}

	set := "1:*"
	if s.selected.useUID {
		set = words.at(1).text
	}
	s.eachMessage(m, set, func(_ int, r *record) {
		if slices.Contains(r.flags, `\Deleted`) {
			r.expunged = true
			m.touch(r)
		}
	})
	s.commit(s.selected.name, m)
	s.reportChanges()
	return nil
}

func (s *session) openTarget(name value) (entry, *mailbox, error) {
	e, m, err := s.openWith(name, mbox.Insert, true)
	if err == nil && !s.canStore(m) {
		err = errIO
	}
	return e, m, err
}

func (s *session) copyMessages(words value) error {
	source, err := s.reopen(false)
	if err != nil {
		return err
	}
	e, target, err := s.openTarget(words.at(2))
	if err != nil {
		return err
	}

	var records []record
	s.eachMessage(source, words.at(1).text, func(_ int, r *record) { records = append(records, *r) })
	for _, r := range records {
		target.add(r, source.files[r.uid])
	}
	s.commit(e.name, target)
	s.reportChanges()
	return nil
}

// appendMessage opens the mailbox for reading before it parses the message (append.c, append_check).
func (s *session) appendMessage(words value) error {
	text := words.at(len(words.items) - 1).text
	if _, _, err := s.openWith(words.at(1), mbox.Insert, false); err != nil {
		return err
	}
	if text == "NIL" {
		return errors.New("Missing required argument to Append command")
	}

	e, m, err := s.openTarget(words.at(1))
	if err != nil {
		return err
	}
	uid := m.add(newRecord(text, words.at(2).flags()), text)
	s.commit(e.name, m)
	s.code = fmt.Sprintf("[APPENDUID %d %d] ", m.validity, uid)
	return nil
}

func (v value) flags() []string {
	if !v.isList {
		return nil
	}
	return v.texts()
}
