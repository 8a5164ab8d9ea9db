package recent

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// MaxField is how many bytes are kept of each text. An address fits (RFC 5321 section 4.5.3.1.3).
const MaxField = 255

// Kind names one of the two lists of records.
type Kind int

const (
	Deliveries Kind = iota // see AddDelivery
	Refusals               // see AddRefusal
)

var kinds = [...]Kind{Deliveries, Refusals}

func (k Kind) String() string { return [...]string{"deliveries", "refusals"}[k] }

func (l *Log) ringOf(kind Kind) *ring[stored] {
	if kind == Refusals {
		return &l.refusals
	}
	return &l.deliveries
}

// Delivery is the reply that an MTA received for one recipient.
type Delivery struct {
	At   time.Time
	Code int // for a lookup, an LMTP code of the same meaning
	Size int64
	Peer netip.Addr
	// DateHash is a checksum of the Date field, or 0 without one.
	DateHash uint32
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

func (d *Delivery) setTexts(lengths []uint8, joined string) {
	for i, text := range d.texts() {
		*text, joined = joined[:lengths[i]], joined[lengths[i]:]
	}
}

// Clone returns a copy that does not keep a whole file in memory.
func (d *Delivery) Clone() Delivery {
	clone := *d
	for _, text := range clone.texts() {
		*text = strings.Clone(*text)
	}
	return clone
}

// stored is a Delivery in a ring. Its texts share one buffer, which the next record in its place reuses. So recording
// allocates nothing, and the garbage collector has one object to mark for each record.
type stored struct {
	at              time.Time
	peer            netip.Addr
	size            int64
	code            int
	dateHash        uint32
	lookup, unknown bool
	unprotected     bool
	lengths         [textFields]uint8
	text            []byte
}

func (s *stored) pack(d *Delivery) {
	s.at, s.peer, s.size, s.code, s.lookup, s.unknown = d.At, d.Peer, d.Size, d.Code, d.Lookup, d.Unknown
	s.unprotected, s.dateHash = d.Unprotected, d.DateHash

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
		Unprotected: s.unprotected, DateHash: s.dateHash}
	d.setTexts(s.lengths[:], string(s.text))
	return d
}

// AddDelivery records the result of a message for one recipient. user is empty for a shared mailbox.
func (l *Log) AddDelivery(user string, d Delivery) {
	if l != nil {
		d.User = user
		l.deliveries.put(0, keptDeliveries, func(s *stored) { s.pack(&d) })
	}
}

// AddRefusal records a recipient that was refused or deferred before the MTA sent the message.
func (l *Log) AddRefusal(user string, d Delivery) {
	if l != nil {
		d.User = user
		l.refusals.put(0, keptRefusals, func(s *stored) { s.pack(&d) })
	}
}

// Deliveries returns a user's deliveries and refusals, newest first. Each kind gets half of the time.
func (l *Log) Deliveries(ctx context.Context, user string, within time.Duration) (list []Delivery) {
	q := Query{Period{Since: time.Now().Add(-MaxAge)}, func(x *Index) bool { return x.Has(user) }}
	for _, kind := range kinds {
		ctx, cancel := context.WithTimeout(ctx, within/2)
		full := len(list) + Limit
		l.Scan(ctx, kind, q, func(d *Delivery) bool {
			if d.User == user {
				list = append(list, d.Clone())
			}
			return len(list) < full
		})
		cancel()
	}
	return Newest(list, func(d Delivery) time.Time { return d.At })
}

// Search returns the newest deliveries and refusals in memory that match. It never waits for the disk.
func (l *Log) Search(limit int, match func(*Delivery) bool) []Delivery {
	list := append(search(&l.deliveries, limit, match), search(&l.refusals, limit, match)...)
	slices.SortStableFunc(list, func(a, b Delivery) int { return b.At.Compare(a.At) })
	return list[:min(len(list), limit)]
}

func search(r *ring[stored], limit int, match func(*Delivery) bool) (list []Delivery) {
	s := scan{each: func(d *Delivery) bool {
		if match(d) {
			list = append(list, *d)
		}
		return len(list) < limit
	}}
	s.readRing(r)
	return list
}

// Horizon returns the times of the oldest delivery and refusal in memory. Each is zero until a record of its kind has been dropped.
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
	value = strings.TrimSpace(bareID(value))
	value = value[:min(len(value), MaxField)]
	if !utf8.ValidString(value) {
		return Munge8Bit(value)
	}
	return value
}

// bareID returns what is in angle brackets, or else the value without the comments around it.
func bareID(value string) string {
	start, end, depth := len(value), len(value), 0
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '(':
			depth++
		case depth > 0 && c == ')':
			depth--
		case depth > 0 && c == '\\':
			i++
		case depth == 0 && c == '<':
			id, _, _ := strings.Cut(strings.TrimLeft(value[i:], "< \t"), ">")
			return id
		case depth == 0 && c > ' ':
			start, end = min(start, i), i+1
		}
	}

	if depth > 0 { // it was no comment
		return value
	}
	return value[start:end]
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
