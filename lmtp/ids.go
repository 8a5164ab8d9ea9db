package lmtp

import (
	"bytes"
	"hash/crc32"
	"net/mail"
	"strings"

	"murder/internal/recent"
)

const (
	// tracedHops reaches past a content filter, which adds a Received field of its own and has the MTA queue the message again.
	tracedHops = 3
	maxQueueID = 64
	maxField   = 2048 // bytes of a header field that are examined
)

// messageIDs identify a message in the trace and the log, and when it is sent again.
type messageIDs struct {
	message string
	queues  string // see recent.Delivery
	date    uint32 // likewise

	hasMessageID bool // perhaps an empty one
	// These are from the topmost Received field, if that has a queue ID and a time.
	queued    int64  // in Unix seconds
	recipient string // Postfix and Exim name one only if there is no other
}

// queue returns the ID that the last MTA has given the message.
func (ids messageIDs) queue() string {
	id, _, _ := strings.Cut(ids.queues, " ")
	return id
}

// idScanner finds the IDs in the output of a normaliser, in pieces of any size.
type idScanner struct {
	ids     messageIDs
	hops    int
	field   []byte // the current one without line ends, if wanted
	wanted  bool
	midLine bool
	done    bool
}

func (s *idScanner) feed(p []byte) {
	for len(p) > 0 && !s.done {
		if !s.midLine && p[0] != ' ' && p[0] != '\t' {
			s.endField()
			initial := p[0] | 0x20
			s.wanted = initial == 'm' && s.ids.message == "" || initial == 'r' && s.hops < tracedHops ||
				initial == 'd' && s.ids.date == 0
			s.done = p[0] == '\r'
		}

		line, rest, ended := bytes.Cut(p, []byte{'\n'})
		if s.wanted {
			line = bytes.TrimSuffix(line, []byte{'\r'})
			s.field = append(s.field, line[:min(len(line), maxField-len(s.field))]...)
		}
		p, s.midLine = rest, !ended
	}
}

// finish returns what was found, and prepares for the next message.
func (s *idScanner) finish() messageIDs {
	s.endField()
	ids := s.ids
	*s = idScanner{field: s.field}
	return ids
}

func (s *idScanner) endField() {
	if len(s.field) == 0 {
		return
	}
	name, value, _ := bytes.Cut(s.field, []byte{':'})
	name = bytes.TrimRight(name, " \t") // RFC 5322 section 4.5
	s.field = s.field[:0]

	switch {
	case bytes.EqualFold(name, []byte("Message-ID")):
		s.ids.message, s.ids.hasMessageID = recent.CleanMessageID(string(value)), true
	case bytes.EqualFold(name, []byte("Date")):
		s.ids.date = max(crc32.ChecksumIEEE(bytes.TrimSpace(value)), 1)
	case bytes.EqualFold(name, []byte("Received")):
		s.hops++
		if s.hops > 1 {
			s.ids.queues += " " + clause(value, "id", maxQueueID)
			return
		}
		s.ids.queues = clause(value, "id", maxQueueID)
		at, err := mail.ParseDate(string(bytes.TrimSpace(value[bytes.LastIndexByte(value, ';')+1:])))
		if err == nil && s.ids.queues != "" {
			s.ids.queued, s.ids.recipient = at.Unix(), clause(value, "for", maxField)
		}
	}
}

// clause returns the start of a value in a Received field (RFC 5321 section 4.4). Postfix, Exim and Sendmail put their queue ID in "id".
func clause(received []byte, name string, limit int) string {
	word, rest := nextWord(received)
	for len(word) > 0 {
		switch {
		case bytes.EqualFold(word, []byte(name)):
			word, _ = nextWord(rest)
			return string(bytes.Trim(word[:min(len(word), limit)], "<>"))
		case bytes.EqualFold(word, []byte("from")), bytes.EqualFold(word, []byte("by")):
			_, rest = nextWord(rest) // a host can be named "id"
		}
		word, rest = nextWord(rest)
	}
	return ""
}

// nextWord skips spaces and comments. The word is empty at the semicolon before the date.
func nextWord(p []byte) (word, rest []byte) {
	depth := 0
	for i := 0; i < len(p); i++ {
		switch c := p[i]; {
		case c == '(':
			depth++
		case depth > 0 && c == ')':
			depth--
		case depth > 0 && c == '\\':
			i++
		case depth == 0 && c > ' ':
			end := i
			for end < len(p) && p[end] > ' ' && p[end] != '(' && p[end] != ';' {
				end++
			}
			return p[i:end], p[end:]
		}
	}
	return nil, nil
}
