package transport

import (
	"bufio"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	maxOutbox    = 16 << 20 // octets waiting for a peer that does not read
	writeTimeout = 5 * time.Second
)

// framed is a connection that carries frames. Frames are queued and many go out with one write, so
// that nobody who sends waits for the network.
type framed struct {
	*tls.Conn
	in      *bufio.Reader
	silence time.Duration // without a frame for so long the peer is taken for dead

	mu      sync.Mutex
	out     []byte
	writing bool // somebody writes, and looks at out again afterwards
	closed  error
	ready   chan struct{} // capacity 1
	Done    chan struct{}
	writer  sync.WaitGroup
}

var errOutboxFull = errors.New("peer is not reading")

func newFramed(conn *tls.Conn, silence time.Duration) *framed {
	f := &framed{
		Conn: conn, in: bufio.NewReaderSize(conn, 32<<10), silence: silence,
		ready: make(chan struct{}, 1), Done: make(chan struct{}),
	}
	f.writer.Go(f.writeLoop)
	return f
}

// Send queues a frame. It does not block.
func (f *framed) Send(kind byte, id uint64, body func([]byte) []byte) error {
	f.mu.Lock()
	if f.closed == nil && len(f.out) > maxOutbox {
		f.mu.Unlock()
		f.end(errOutboxFull)
		return errOutboxFull
	}
	defer f.mu.Unlock()
	if f.closed != nil {
		return f.closed
	}
	f.out = AppendFrame(f.out, kind, id, body)
	if !f.writing {
		f.signal()
	}
	return nil
}

func (f *framed) signal() {
	select {
	case f.ready <- struct{}{}:
	default:
	}
}

// SendNow writes a frame itself if nothing else is being sent, which spares the peer the time in which another
// goroutine wakes up. It is for those who may wait for the network, and for few frames at a time. An error means that
// nothing was sent.
func (f *framed) SendNow(kind byte, id uint64, body func([]byte) []byte) error {
	f.mu.Lock()
	if f.closed != nil || f.writing || len(f.out) > 0 {
		f.mu.Unlock()
		return f.Send(kind, id, body)
	}
	f.writing = true
	f.mu.Unlock()
	f.write(AppendFrame(nil, kind, id, body)) // if it fails, the frame may have arrived all the same: the end of the connection tells
	return nil
}

// write is called by who has set writing. If it fails the connection has ended.
func (f *framed) write(buf []byte) (ok bool) {
	f.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := f.Conn.Write(buf)
	if err != nil {
		f.end(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writing = false
	if len(f.out) > 0 {
		f.signal()
	}
	return err == nil
}

func (f *framed) writeLoop() {
	var spare []byte
	for {
		select {
		case <-f.ready:
		case <-f.Done:
			return
		}
		f.mu.Lock()
		if f.writing || len(f.out) == 0 {
			f.mu.Unlock()
			continue
		}
		buf := f.out
		f.out, f.writing = spare[:0], true
		f.mu.Unlock()
		if !f.write(buf) {
			return
		}
		if spare = buf; cap(spare) > 1<<20 {
			spare = nil
		}
	}
}

func (f *framed) receive() (Frame, error) {
	f.SetReadDeadline(time.Now().Add(f.silence))
	return ReadFrame(f.in)
}

// end ends the connection; the first error is the one that send reports.
func (f *framed) end(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed != nil {
		return
	}
	if err == nil {
		err = net.ErrClosed
	}
	f.closed = err
	close(f.Done)
	f.Conn.NetConn().Close() // without the farewell of TLS, which waits for a peer that does not read
}
