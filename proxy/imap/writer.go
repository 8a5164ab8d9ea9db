package imap

import (
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/imapwire"
)

// writer gathers what is sent to one peer, so that an answer is one packet, and holds no buffer
// while it has nothing to send. Errors stay: after one, everything is dropped.
type writer struct {
	dst   io.Writer
	conn  net.Conn     // takes the deadline
	after func() error // flushes dst itself (compression), if not nil
	gate  func()       // runs before anything is sent, if not nil (see unreplicated.go)
	stall time.Duration
	armed time.Time // when the deadline was last set
	pool  *[imapwire.ChunkSize]byte
	n     int
	sent  bool // something is in dst that after has not flushed
	err   error
	total atomic.Int64 // octets accepted

	backpressure
}

// sharedWriter is the client's, to whom driver and pumps write. The lock covers a whole response line.
type sharedWriter struct {
	sync.Mutex
	writer
}

// Write implements io.Writer.
func (w *writer) Write(p []byte) (int, error) { return len(p), w.put(p) }

// put queues p.
func (w *writer) put(p []byte) error {
	if w.err != nil || len(p) == 0 {
		return w.err
	}
	w.total.Add(int64(len(p)))
	if w.n == 0 && len(p) >= imapwire.ChunkSize/4 {
		w.send(p) // nothing to gather: no need to copy
		return w.err
	}
	if w.pool == nil {
		w.pool = imapwire.GetChunk()
	}
	if w.n+len(p) > imapwire.ChunkSize {
		// Fill the buffer up first: a short packet ahead of a long one only costs.
		k := copy(w.pool[w.n:], p)
		w.n, p = w.n+k, p[k:]
		w.send(w.pool[:w.n])
		w.n = 0
		for len(p) >= imapwire.ChunkSize {
			w.send(p[:imapwire.ChunkSize])
			p = p[imapwire.ChunkSize:]
		}
	}
	w.n += copy(w.pool[w.n:], p)
	return w.err
}

func (w *writer) puts(s string) error { return w.put([]byte(s)) }

// flush sends what is queued.
func (w *writer) flush() error {
	if w.n > 0 {
		w.send(w.pool[:w.n])
		w.n = 0
	}
	if w.sent && w.after != nil && w.err == nil {
		w.err = w.timed(w.after)
	}
	w.sent = false
	if w.pool != nil {
		imapwire.PutChunk(w.pool)
		w.pool = nil
	}
	return w.err
}

// sendLast sends text in place of what is queued, and nothing after it.
func (w *writer) sendLast(text string) {
	if w.send([]byte(text)); w.after != nil && w.err == nil {
		_ = w.after() // the connection ends in any case
	}
	w.err = net.ErrClosed
}

func (w *writer) send(p []byte) {
	if w.gate != nil && w.err == nil && len(p) > 0 && !w.withholds() {
		w.passGate()
	}
	if w.err != nil || len(p) == 0 {
		return
	}
	w.err = w.timed(func() error {
		_, err := w.dst.Write(p)
		return err
	})
	w.sent = true
}

// say sends text to the client at once.
func (s *session) say(text string) error {
	s.out.Lock()
	defer s.out.Unlock()
	_ = s.out.puts(text) // flush has the error
	if err := s.out.flush(); err != nil {
		return fmt.Errorf("%w: %w", errClient, err)
	}
	return nil
}

// writeRaw queues whole lines for the client.
func (s *session) writeRaw(p []byte) {
	s.out.Lock()
	defer s.out.Unlock()
	_ = s.out.put(p) // the writer keeps its error
}

// flush sends what is queued, unless that would wait for a replica. say does both.
func (s *session) flush() {
	s.out.Lock()
	defer s.out.Unlock()
	s.flushLocked()
}

func (s *session) flushLocked() {
	if s.owed == nil {
		_ = s.out.flush() // the writer keeps its error
	}
}
