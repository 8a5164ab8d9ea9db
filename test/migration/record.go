package migration

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

// kind says what an answer was about.
type kind uint8

const (
	change kind = iota // CREATE, RENAME, SETACL, DELETE
	letter             // a delivery
	look               // what changes nothing
)

// Event is one answer.
type Event struct {
	At     time.Time // when it was asked for
	Took   time.Duration
	Who    string // "u1 at fe1"
	What   string
	Answer string
	kind   kind
	good   bool
	later  bool // a letter that must be sent again
}

func (e Event) String() string {
	return fmt.Sprintf("%s +%-6s %-12s %s: %s", e.At.UTC().Format("15:04:05.000"), e.Took.Round(time.Millisecond), e.Who, e.What, e.Answer)
}

// record keeps every answer.
type record struct {
	mu     sync.Mutex
	events []Event
	count  int // of changes
}

func (r *record) add(e Event) {
	e.Took = time.Since(e.At)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, e)
	if e.kind == change {
		r.count++
	}
}

// changes is how many have been answered.
func (r *record) changes() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.count
}

// where returns the answers that some condition holds for.
func (r *record) where(is func(Event) bool) []Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	var some []Event
	for _, e := range r.events {
		if is(e) {
			some = append(some, e)
		}
	}
	return some
}

// write writes all of it to a file.
func (r *record) write(path string) error {
	var b strings.Builder
	for _, e := range r.where(func(Event) bool { return true }) {
		b.WriteString(e.String() + "\n")
	}
	return os.WriteFile(path, []byte(b.String()), 0o644)
}

// client is a user or an administrator at one server, who signs on again after a cut.
type client struct {
	rec            *record
	who            string
	addr           string
	user, password string
	conn           *imapline.Conn
}

// do sends one command and reports whether it was answered OK.
func (c *client) do(k kind, format string, args ...any) (imapline.Reply, bool) {
	if c.conn == nil && !c.login() {
		return imapline.Reply{}, false
	}
	e := Event{At: time.Now(), Who: c.who, What: fmt.Sprintf(format, args...), kind: k}
	reply, err := c.conn.Do(format, args...)
	if err != nil {
		e.Answer = "cut: " + err.Error()
		c.leave()
	} else {
		e.Answer, e.good = reply.Status+" "+reply.Text, reply.Status == "OK"
	}
	c.rec.add(e)
	return reply, e.good
}

// login signs on anew.
func (c *client) login() bool {
	c.leave()
	e := Event{At: time.Now(), Who: c.who, What: "LOGIN", kind: look}
	conn, err := imapline.Login(c.addr, c.user, c.password)
	if err != nil {
		e.Answer = err.Error()
	} else {
		c.conn, e.good, e.Answer = conn, true, "OK"
	}
	c.rec.add(e)
	return e.good
}

func (c *client) leave() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// deliver tries once to bring a letter to its user.
func deliver(rec *record, at frontend, id, user string) (good, later bool) {
	e := Event{At: time.Now(), Who: "mail at " + at.name, What: id + " for " + user, kind: letter}
	reply, err := send(at.lmtp, id, user)
	switch {
	case err != nil:
		e.Answer, e.later = "cut: "+err.Error(), true
	default:
		e.Answer, e.good, e.later = reply.String(), reply.Code == 250, reply.Code/100 == 4
	}
	rec.add(e)
	return e.good, e.later
}

func send(addr, id, user string) (lmtpline.Reply, error) {
	c, err := lmtpline.Dial(addr)
	if err != nil {
		return lmtpline.Reply{}, err
	}
	defer c.Close()
	replies, err := c.Deliver(fmt.Sprintf("Message-ID: <%s@client.test>\r\nSubject: %s\r\n\r\nhello\r\n", id, id), user)
	if err != nil {
		return lmtpline.Reply{}, err
	}
	if len(replies) != 1 {
		return lmtpline.Reply{}, errors.New("no reply")
	}
	return replies[0], nil
}
