package pop3

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"murder/internal/imapwire"
	"murder/internal/mbox"
	"murder/proxy/login"
)

const (
	chunk      = 32 << 10
	maxPending = 1024
)

var chunks = sync.Pool{New: func() any { return new([chunk]byte) }}

// dialogue follows what passes after login just far enough to know whether the backend stands
// between two answers: only there may a line of our own be put when it is lost, and nothing of the backend's
// but a farewell. A client would take it for the answer to his next command, and each answer for that to the next.
type dialogue struct {
	mu      sync.Mutex
	pending []bool // answers owed, oldest first: true if many lines follow a +OK
	lost    bool   // too many were owed to keep count
	over    bool   // the client said QUIT or is gone, or the backend spoke unasked
	closed  bool   // the backend gets no more commands

	// A drain waits for the reply to QUIT. Cyrus: pop3d reads before it flushes that reply (pop3d.c, popd_reset), and over TLS
	// it cannot write once it has seen the end of its input.
	postpone func() (resume func())
	resume   func() // nil before QUIT

	mailbox   mbox.Name
	deleted   bool        // the client has sent DELE
	expunging atomic.Bool // and then QUIT (see replication.go)
	held      []byte      // only down uses it

	command [16]byte // beginning of the client's current line
	length  int      // of that line so far

	answer [4]byte // beginning of the backend's current line
	have   int     // length of that line so far
	body   bool    // within the lines that follow a +OK
}

// up carries the client's octets.
func (d *dialogue) up(s *login.Session, b *login.Backend) error {
	err := carry(&s.Reader, func(p []byte) error {
		if !d.asked(p) {
			return net.ErrClosed
		}
		_, err := b.Write(p)
		return err
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.over = true
	return err
}

// down carries the backend's octets.
func (d *dialogue) down(s *login.Session, b *login.Backend) error {
	err := carry(&b.Reader, func(p []byte) error {
		n := d.answered(p)
		due, rest := p[:n], p[n:]
		if line, _, whole := bytes.Cut(rest, []byte("\n")); whole && bytes.HasPrefix(line, []byte("-ERR")) {
			due = p[:n+len(line)+1]
		}
		if _, err := s.Write(d.holdReply(s, b, due)); err != nil {
			return errClient
		}
		if len(rest) > 0 {
			s.Log.Warn("unexpected data from the backend; closing the session", "said", string(rest[:min(len(rest), 80)]))
			return errUnasked
		}
		return nil
	})
	d.releaseReply(s, b)
	d.close()
	if errors.Is(err, errClient) {
		return err
	}
	if d.between() {
		s.Say("-ERR [SYS/TEMP] Backend connection lost\r\n")
	}
	return io.EOF // whatever it was: the client hears the end in good order
}

// close notes that the backend's side has ended.
func (d *dialogue) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed = true; d.resume != nil {
		d.resume()
	}
}

var (
	errClient  = errors.New("client does not read")
	errUnasked = errors.New("backend spoke unasked")
)

func carry(r io.Reader, put func([]byte) error) error {
	buf := chunks.Get().(*[chunk]byte)
	defer chunks.Put(buf)
	for {
		n, err := r.Read(buf[:])
		if n > 0 {
			if err := put(buf[:n]); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
	}
}

// asked looks at bytes of the client, and reports whether they go to the backend.
func (d *dialogue) asked(p []byte) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	for len(p) > 0 {
		i := bytes.IndexByte(p, '\n')
		part := p
		if i >= 0 {
			part = p[:i]
		}
		if d.length < len(d.command) {
			copy(d.command[d.length:], part)
		}
		d.length += len(part)
		if i < 0 {
			break
		}
		d.owe(strings.TrimRight(string(d.command[:min(d.length, len(d.command))]), "\r"))
		d.length = 0
		p = p[i+1:]
	}
	return true
}

// owe notes the answer to a command, of which the beginning is enough.
func (d *dialogue) owe(command string) {
	verb, arg, _ := strings.Cut(command, " ")
	many := false
	d.deleted = d.deleted || imapwire.HasPrefixFold([]byte(verb), "DELE")
	switch strings.ToUpper(verb) {
	case "RETR", "TOP", "CAPA":
		many = true
	case "LIST", "UIDL":
		many = strings.TrimSpace(arg) == ""
	case "QUIT":
		if d.deleted && arg == "" {
			d.expunging.Store(true)
		}
		if d.over = true; d.postpone != nil {
			d.resume = d.postpone()
		}
	}
	if len(d.pending) >= maxPending {
		d.lost = true
		return
	}
	d.pending = append(d.pending, many)
}

// answered looks at octets of the backend, and returns how many of them belong to answers that are due.
func (d *dialogue) answered(p []byte) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := len(p)
	for len(p) > 0 {
		if d.have == 0 && !d.body && len(d.pending) == 0 && !d.lost {
			d.over = true
			return all - len(p)
		}
		i := bytes.IndexByte(p, '\n')
		part := p
		if i >= 0 {
			part = p[:i]
		}
		if d.have < len(d.answer) {
			copy(d.answer[d.have:], part)
		}
		d.have += len(part)
		if i < 0 {
			return all
		}
		line := string(d.answer[:min(d.have, len(d.answer))])
		d.have = 0
		p = p[i+1:]
		switch {
		case d.body:
			d.body = line != ".\r" && line != "."
		case len(d.pending) > 0:
			d.body = d.pending[0] && line[:min(1, len(line))] == "+"
			d.pending = d.pending[1:]
		}
	}
	return all
}

// ending reports whether the session is about to end by itself, as after QUIT. If not, the caller closes the backend's
// connection, so no QUIT may be sent from now on.
func (d *dialogue) ending() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = d.closed || !d.over
	return d.over
}

// between reports whether a line of our own may follow what the backend has said.
func (d *dialogue) between() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.lost && !d.over && !d.body && d.have == 0
}
