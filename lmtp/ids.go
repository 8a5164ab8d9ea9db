package lmtp

import (
	"bytes"
	"hash/crc32"
	"strings"

	"murder/internal/recent"
)

const (
	// tracedHops reaches past a content filter, which adds a Received field of its own and has the MTA queue the message again.
	tracedHops = 3
	maxQueueID = 64
	maxField   = 2048 // bytes of a header field that are examined
)

// messageIDs identify a message in the trace and the log.
type messageIDs struct {
	message string
	queues  string // see recent.Delivery
	date    uint32 // likewise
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
		s.ids.message = recent.CleanMessageID(string(value))
	case bytes.EqualFold(name, []byte("Date")):
		s.ids.date = max(crc32.ChecksumIEEE(bytes.TrimSpace(value)), 1)
	case bytes.EqualFold(name, []byte("Received")):
		separator := " "
		if s.hops == 0 {
			separator = ""
		}
		s.ids.queues += separator + string(queueID(value))
		s.hops++
	}
}

// queueID returns the id clause of a Received field (RFC 5321 section 4.4). Postfix, Exim and Sendmail put their queue ID there.
func queueID(received []byte) []byte {
	word, rest := nextWord(received)
	for len(word) > 0 {
		switch {
		case bytes.EqualFold(word, []byte("id")):
			word, _ = nextWord(rest)
			return bytes.Trim(word[:min(len(word), maxQueueID)], "<>")
		case bytes.EqualFold(word, []byte("from")), bytes.EqualFold(word, []byte("by")):
			_, rest = nextWord(rest) // a host can be named "id"
		}
		word, rest = nextWord(rest)
	}
	return nil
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
