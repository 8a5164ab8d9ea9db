package transport

import (
	"errors"
	"math"
	"net"
	"os"
	"sync"
	"time"
)

// progress is a connection whose deadlines bound silence, not time in all: an exchange of some megabytes over a slow link
// goes on while octets move, and a peer that hangs is given up as soon as ever.
//
// A deadline for both directions bounds an exchange: a request that moves on leaves the answer its time. Deadlines of
// one direction bound that alone, for a peer that hangs is written to for a while.
type progress struct {
	net.Conn
	// unsent says how many octets the system has taken that the peer's has not; false if that is not known.
	unsent func() (int, bool)

	mu          sync.Mutex
	member      bool // others get no more than the time that they were given
	read, write *silence
}

// silence is for how long nothing may move.
type silence struct {
	most   time.Duration
	moved  time.Time // when something last did
	sends  bool      // what the system has still to send counts
	looked time.Time // at how much that is
	left   int
}

func newProgress(c net.Conn) *progress { return &progress{Conn: c, unsent: unsentOf(c)} }

// trust lets deadlines move on from now. The peer has said who it is.
func (c *progress) trust() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.member = true
}

func (c *progress) SetDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.silence(t, true)
	c.read, c.write = s, s
	return c.Conn.SetDeadline(s.next(t))
}

func (c *progress) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read = c.silence(t, false)
	return c.Conn.SetReadDeadline(t)
}

func (c *progress) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write = c.silence(t, true)
	return c.Conn.SetWriteDeadline(c.write.next(t))
}

func (c *progress) silence(until time.Time, sends bool) *silence {
	now := time.Now()
	if !c.member || !until.After(now) {
		return nil
	}
	return &silence{most: until.Sub(now), moved: now, sends: sends, looked: now, left: math.MaxInt}
}

func (c *progress) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if !c.goesOn(false, n, err) {
			return n, err
		}
	}
}

func (c *progress) Write(p []byte) (int, error) {
	for sent := 0; ; {
		n, err := c.Conn.Write(p[sent:])
		sent += n
		if !c.goesOn(true, n, err) {
			return sent, err
		}
	}
}

// goesOn takes up what a call has moved. It reports whether the call only has to be repeated.
func (c *progress) goesOn(writes bool, n int, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, deadline, now := c.read, c.Conn.SetReadDeadline, time.Now()
	if writes {
		s, deadline = c.write, c.Conn.SetWriteDeadline
	}
	late := errors.Is(err, os.ErrDeadlineExceeded)
	if s == nil || err != nil && !late {
		return false
	}
	left, known := 0, false
	if late && s.sends {
		left, known = c.unsent()
	}
	switch {
	case !late:
		s.moved = now
	case n > 0 || known && left < s.left && s.left != math.MaxInt:
		s.moved = s.looked // some time since it was looked: no later than that is sure
	}
	if s.looked, s.left = now, math.MaxInt; known {
		s.left = left
	}
	end := s.moved.Add(s.most)
	if writes { // only an answer may take longer: a snapshot has to be read in
		end = s.moved.Add(min(s.most, writeTimeout))
	}
	if !end.After(now) {
		return false
	}
	return deadline(s.next(end)) == nil && late
}

// looks is how often it is looked at what the system has still to send, within a silence.
const looks = 16

// next is when a call has to come back that may last to a time.
func (s *silence) next(end time.Time) time.Time {
	if s == nil || !s.sends {
		return end
	}
	if look := time.Now().Add(s.most / looks); look.Before(end) {
		return look
	}
	return end
}
