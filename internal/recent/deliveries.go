package recent

import (
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// MaxField is how many bytes are kept of each text. An address fits (RFC 5321 section 4.5.3.1.3).
const MaxField = 255

// Delivery is the reply that an MTA received for one recipient.
type Delivery struct {
	At   time.Time
	Code int // for a lookup, an LMTP code of the same meaning
	Size int64
	Peer netip.Addr
	// Lookup marks a reply of the socketmap, and Unknown an address that names no mailbox.
	Lookup, Unknown bool
	// Unprotected marks mail that was acknowledged without its synchronous replica.
	Unprotected bool
	// Protocol is imap, http or sieve for what a user has stored, and empty for an MTA. Only unprotected writes of users are recorded.
	Protocol string

	Text      string
	Session   string // the backend's
	Backend   string
	User      string // set by the log
	From, To  string
	MessageID string // as CleanMessageID returns it
	QueueIDs  string // of the last hops, newest first, separated by spaces
}

// IsUnprotected reports whether the mail was acknowledged without a backend's replica, at or after a time.
func (d *Delivery) IsUnprotected(backend string, from time.Time) bool {
	return d.Unprotected && d.Backend == backend && !d.At.Before(from)
}

const textFields = 9

func (d *Delivery) texts() [textFields]*string {
	return [...]*string{&d.Text, &d.Session, &d.Backend, &d.User, &d.From, &d.To, &d.MessageID, &d.QueueIDs, &d.Protocol}
}

// stored is a Delivery in a ring. Its texts share one buffer, which the next record in its place reuses. So recording
// allocates nothing, and the garbage collector has one object to mark for each record.
type stored struct {
	at              time.Time
	peer            netip.Addr
	size            int64
	code            int
	lookup, unknown bool
	unprotected     bool
	lengths         [textFields]uint8
	text            []byte
}

func (s *stored) pack(d *Delivery) {
	s.at, s.peer, s.size, s.code, s.lookup, s.unknown = d.At, d.Peer, d.Size, d.Code, d.Lookup, d.Unknown
	s.unprotected = d.Unprotected

	texts, total := d.texts(), 0
	for i, text := range texts {
		s.lengths[i] = uint8(min(len(*text), MaxField))
		total += int(s.lengths[i])
	}
	if total > cap(s.text) {
		s.text = slices.Grow([]byte(nil), total)
	}

	s.text = s.text[:0]
	for i, text := range texts {
		s.text = append(s.text, (*text)[:s.lengths[i]]...)
	}
}

func (s *stored) unpack() Delivery {
	d := Delivery{At: s.at, Peer: s.peer, Size: s.size, Code: s.code, Lookup: s.lookup, Unknown: s.unknown,
		Unprotected: s.unprotected}
	rest := string(s.text)
	for i, text := range d.texts() {
		*text, rest = rest[:s.lengths[i]], rest[s.lengths[i]:]
	}
	return d
}

// AddDelivery records the result of a message for one recipient. user is empty for a shared mailbox.
func (l *Log) AddDelivery(user string, d Delivery) {
	if l != nil {
		d.User = user
		l.deliveries.put(keyOf(user), keptDeliveries, func(s *stored) { s.pack(&d) })
	}
}

// AddRefusal records a recipient that was refused or deferred before the MTA sent the message.
func (l *Log) AddRefusal(user string, d Delivery) {
	if l != nil {
		d.User = user
		l.refusals.put(keyOf(user), keptRefusals, func(s *stored) { s.pack(&d) })
	}
}

// Deliveries returns a user's deliveries and refusals, newest first.
func (l *Log) Deliveries(user string) (list []Delivery) {
	for _, r := range []*ring[stored]{&l.deliveries, &l.refusals} {
		r.visit(user, func(s *stored) { list = append(list, s.unpack()) })
	}
	return Newest(list, func(d Delivery) time.Time { return d.At })
}

// Search returns the newest deliveries and refusals that match, whatever their age.
func (l *Log) Search(limit int, match func(*Delivery) bool) []Delivery {
	list := append(search(&l.deliveries, limit, match), search(&l.refusals, limit, match)...)
	slices.SortStableFunc(list, func(a, b Delivery) int { return b.At.Compare(a.At) })
	return list[:min(len(list), limit)]
}

// search holds the lock only to copy one record at a time, so that deliveries do not wait for it.
func search(r *ring[stored], limit int, match func(*Delivery) bool) (list []Delivery) {
	var d Delivery
	unpack := func(s *stored) { d = s.unpack() }

	for n := r.count() - 1; len(list) < limit; n-- {
		kept := r.read(n, unpack)
		if !kept {
			break
		}
		if match(&d) {
			list = append(list, d)
		}
	}
	return list
}

// Horizon returns the times of the oldest delivery and refusal. Each is zero until a record of its kind has been dropped.
func (l *Log) Horizon() (deliveries, refusals time.Time) {
	return horizon(&l.deliveries), horizon(&l.refusals)
}

func horizon(r *ring[stored]) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.added == int64(len(r.values)) {
		return time.Time{}
	}
	return r.values[r.index(r.added)].at
}

// CleanMessageID returns the ID in the value of a Message-ID field, as it is recorded: without brackets and comments
// (RFC 5322 section 3.6.4), in valid UTF-8, and within MaxField.
func CleanMessageID(value string) string {
	if _, rest, bracketed := strings.Cut(value, "<"); bracketed {
		value, _, _ = strings.Cut(rest, ">")
	}

	value = strings.TrimSpace(value)
	value = value[:min(len(value), MaxField)]
	if !utf8.ValidString(value) {
		return Munge8Bit(value)
	}
	return value
}

// Munge8Bit returns header text as Cyrus stores it by default (imapd.conf(5), munge8bit).
func Munge8Bit(text string) string {
	munged := []byte(text)
	for i, c := range munged {
		if c >= utf8.RuneSelf {
			munged[i] = 'X'
		}
	}
	return string(munged)
}
