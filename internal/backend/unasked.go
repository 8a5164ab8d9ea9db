package backend

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"murder/internal/socket"
)

// UnaskedError means that a server has said something, or has hung up, when nothing was due from it. What it says from
// then on may answer anything: the connection is of no more use.
type UnaskedError struct {
	Heard []byte // its beginning
	Err   error  // if it has hung up
}

func (e *UnaskedError) Error() string {
	if e.Err != nil {
		return "backend closed the connection: " + e.Err.Error()
	}
	return fmt.Sprintf("unexpected data from the backend: %q", e.Heard)
}

func (e *UnaskedError) Unwrap() error { return e.Err }

// Unasked returns an *UnaskedError if the server has said something that nobody has read. It waits for nothing. It is
// for whoever reads the connection, through in, at moments at which every answer has been read: before a command,
// before the end of a message.
func (c *Conn) Unasked(in *bufio.Reader) error {
	var heard [256]byte
	n := 0
	if in.Buffered() == 0 {
		var err error
		if c.below == nil {
			n, err = socket.Poll(c.raw, heard[:])
		} else { // what has come may be about TLS, and what it says may have been read but not decrypted
			c.below.still = true
			_, err = in.Peek(1)
			c.below.still = false
		}
		switch {
		case errors.Is(err, syscall.EAGAIN), errors.Is(err, os.ErrDeadlineExceeded):
			return nil
		case err != nil:
			return &UnaskedError{Err: err}
		}
	}
	if n == 0 {
		come, _ := in.Peek(min(in.Buffered(), len(heard)))
		n = copy(heard[:], come)
	}
	return &UnaskedError{Heard: append([]byte(nil), heard[:n]...)}
}

// TooEarly reports whether what has just been read was said before all that we have written was there: an answer
// brings the acknowledgement of what it answers. Ask before anything else is written.
func (c *Conn) TooEarly() bool { return socket.Unacknowledged(c.raw) > 0 }

// stillable is a socket that can be told not to wait.
type stillable struct {
	net.Conn
	still bool // only the goroutine that reads looks at it
}

// Read implements net.Conn. The error for nothing is one after which TLS can go on.
func (s *stillable) Read(p []byte) (int, error) {
	if !s.still {
		return s.Conn.Read(p)
	}
	n, err := socket.Poll(s.Conn, p)
	if errors.Is(err, syscall.EAGAIN) {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}
