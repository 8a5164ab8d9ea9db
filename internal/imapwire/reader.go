package imapwire

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"murder/internal/socket"
)

const (
	// ChunkSize is the size of the pooled buffers. A connection holds one per direction while data flows.
	ChunkSize = 64 << 10
	// MaxResponseLine limits a response line, not counting its literals. The result of SEARCH is one line, with up to
	// 8 bytes for each message of a large mailbox.
	MaxResponseLine = 32 << 20

	// small is the buffer in which a Reader without direct access to its socket waits.
	small = 256
	// tail is how much of an unfinished line stays in the buffer, so that a literal announcement
	// at its end is seen whole.
	tail = 64
)

var chunks = sync.Pool{New: func() any { return new([ChunkSize]byte) }}

// GetChunk takes a buffer from the pool that readers and writers share.
func GetChunk() *[ChunkSize]byte { return chunks.Get().(*[ChunkSize]byte) }

// PutChunk returns a buffer to the pool.
func PutChunk(p *[ChunkSize]byte) { chunks.Put(p) }

// Reader reads one direction of an IMAP connection. It holds no large buffer while it waits, so idle connections are
// cheap: on a plain socket it takes a pooled buffer once data has arrived, otherwise it waits with a small one.
type Reader struct {
	// Total counts the bytes read.
	Total int64
	// OnWait, if set, is called just before the Reader blocks: the moment to flush pending output.
	OnWait func()
	// Owner, if set, decides whether a read that timed out is retried.
	Owner DeadlineOwner

	src   io.Reader
	raw   syscall.RawConn // of src, if that is a plain socket
	buf   []byte          // pool or first
	pool  *[ChunkSize]byte
	first []byte
	r, w  int
	left  int64 // of the literal that is being read
}

// DeadlineOwner is the party that sets the read deadline of a Reader's connection.
type DeadlineOwner interface {
	// Retry is called when a read has timed out, and reports whether to read again.
	Retry() bool
}

// attempt is one read from a plain socket.
type attempt struct {
	r   *Reader
	n   int
	err error
	try func(fd uintptr) bool // bound once, so that waiting does not allocate
}

var attempts = sync.Pool{New: func() any {
	a := &attempt{}
	a.try = a.readSocket
	return a
}}

// NewReader returns a Reader for src.
func NewReader(src io.Reader) *Reader {
	r := &Reader{src: src}
	if conn, ok := src.(net.Conn); ok {
		r.raw = RawConn(conn)
	}
	return r
}

// RawConn returns the socket of conn, or nil if a layer in between transforms or counts the bytes.
func RawConn(conn net.Conn) syscall.RawConn {
	var sys syscall.Conn
	switch c := conn.(type) {
	case *socket.Conn:
		sys = c
	case *net.TCPConn:
		sys = c
	case *net.UnixConn:
		sys = c
	default:
		return nil
	}
	raw, err := sys.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

// ReadDirectly lets r bypass its source and read from the socket of conn, if that is a plain one. It is for a source
// that only had to see the first bytes.
func (r *Reader) ReadDirectly(conn net.Conn) {
	if r.raw = RawConn(conn); r.raw != nil {
		r.Shrink()
	}
}

// Direct reports whether r reads from a plain socket, so that no layer below can hold unread data.
func (r *Reader) Direct() bool { return r.raw != nil }

// Shrink frees the small buffer of a Reader that will be idle for long.
func (r *Reader) Shrink() { r.first = nil }

// Buffered returns the bytes that have been read and not consumed.
func (r *Reader) Buffered() []byte { return r.buf[r.r:r.w] }

// Consume discards the first n buffered bytes.
func (r *Reader) Consume(n int) {
	r.r += n
	if r.r == r.w {
		r.Release()
	}
}

// Release discards all buffered bytes and returns the buffer to the pool.
func (r *Reader) Release() {
	if r.pool != nil {
		chunks.Put(r.pool)
		r.pool = nil
	}
	r.buf, r.r, r.w = nil, 0, 0
}

// Fill reads at least one more byte.
func (r *Reader) Fill() error {
	for {
		err := r.FillOnce()
		if r.Owner == nil || !errors.Is(err, os.ErrDeadlineExceeded) || !r.Owner.Retry() {
			return err
		}
	}
}

// FillOnce is Fill without consulting Owner. The caller must consume data before the buffer is full.
func (r *Reader) FillOnce() error {
	if r.r < r.w {
		r.grow()
	} else if r.raw == nil {
		return r.fillIdle()
	} else {
		return r.fillSocket()
	}
	if r.w == len(r.buf) {
		return errors.New("imap: reading into a full buffer")
	}
	r.waiting()
	n, err := r.src.Read(r.buf[r.w:])
	return r.got(n, err)
}

// grow makes space after the buffered bytes.
func (r *Reader) grow() {
	if r.pool == nil {
		p := GetChunk()
		n := copy(p[:], r.Buffered())
		r.pool, r.buf, r.r, r.w = p, p[:], 0, n
		return
	}
	if r.r > 0 {
		r.w = copy(r.buf, r.Buffered())
		r.r = 0
	}
}

func (r *Reader) fillIdle() error {
	if r.first == nil {
		r.first = make([]byte, small)
	}
	r.Release()
	r.waiting()
	n, err := r.src.Read(r.first)
	r.buf = r.first
	if n == small {
		// More is waiting, most likely: the next read takes a large buffer behind these.
		r.r, r.w = 0, 0
		r.Total += int64(n)
		r.w = n
		r.grow()
		return nil
	}
	return r.got(n, err)
}

func (r *Reader) fillSocket() error {
	r.Release()
	a := attempts.Get().(*attempt)
	a.r, a.n, a.err = r, 0, nil
	err := r.raw.Read(a.try)
	if err == nil {
		err = r.got(a.n, a.err)
	}
	a.r, a.err = nil, nil
	attempts.Put(a)
	return err
}

// Quiet reports whether an idle connection has neither data nor EOF pending. It returns true if that cannot be checked.
func (r *Reader) Quiet() bool {
	if r.r < r.w {
		return false
	}
	if r.raw == nil {
		return true
	}
	silent := false
	err := r.raw.Control(func(fd uintptr) { // whatever the deadline
		var b [1]byte
		_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		silent = errors.Is(err, syscall.EAGAIN)
	})
	return err == nil && silent
}

// readSocket is called when the socket may have data; false means wait until it has.
func (a *attempt) readSocket(fd uintptr) bool {
	r, p := a.r, GetChunk()
	n, err := socket.ReadNow(fd, p[:])
	switch {
	case errors.Is(err, syscall.EAGAIN):
		chunks.Put(p)
		r.waiting()
		return false
	case n > 0:
		r.pool, r.buf, r.r, r.w = p, p[:], 0, 0
		a.n = n
	default:
		chunks.Put(p)
		a.err = err
		if err == nil {
			a.err = io.EOF
		}
	}
	return true
}

func (r *Reader) waiting() {
	if r.OnWait != nil {
		r.OnWait()
	}
}

func (r *Reader) got(n int, err error) error {
	r.w += n
	r.Total += int64(n)
	if n > 0 {
		return nil
	}
	r.Consume(0)
	if err == nil {
		return io.ErrNoProgress
	}
	return err
}

// AppendLine appends one line to dst, without its CRLF or LF, and buffers nothing while it waits. A line of more than
// limit bytes is ErrLineTooLong. With any other error, the result holds the partial line.
func (r *Reader) AppendLine(dst []byte, limit int) ([]byte, error) {
	return r.FinishLine(dst, len(dst), limit)
}

// FinishLine is AppendLine for a line whose first part is already in dst[start:].
func (r *Reader) FinishLine(dst []byte, start, limit int) ([]byte, error) {
	for {
		data := r.Buffered()
		i := bytes.IndexByte(data, '\n')
		n := i + 1
		if i < 0 {
			n = len(data)
		}
		if len(dst)-start+n > limit+2 {
			return dst[:start], ErrLineTooLong
		}
		dst = append(dst, data[:n]...)
		r.Consume(n)
		if i >= 0 {
			end := len(dst) - 1
			if end > start && dst[end-1] == '\r' {
				end--
			}
			if end-start > limit {
				return dst[:start], ErrLineTooLong
			}
			return dst[:end], nil
		}
		if err := r.Fill(); err != nil {
			if errors.Is(err, io.EOF) && len(dst) > start {
				err = io.ErrUnexpectedEOF
			}
			return dst, err
		}
	}
}

// Remaining returns how many bytes of the literal that CopyN is reading are still to come, 0 outside a literal.
func (r *Reader) Remaining() int64 { return r.left }

// CopyN passes the next n bytes to put, in pieces.
func (r *Reader) CopyN(n int64, put func([]byte) error) error {
	defer func() { r.left = 0 }()
	for n > 0 {
		r.left = n
		if len(r.Buffered()) == 0 {
			if err := r.Fill(); err != nil {
				return unexpected(err)
			}
		}
		data := r.Buffered()
		data = data[:min(int64(len(data)), n)]
		if err := put(data); err != nil {
			return err
		}
		n -= int64(len(data))
		r.Consume(len(data))
	}
	return nil
}

func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Head waits for the next response and returns its start (the whole line, or at least 64 bytes) without consuming it.
func (r *Reader) Head() ([]byte, error) {
	for {
		data := r.Buffered()
		if i := bytes.IndexByte(data, '\n'); i >= 0 {
			return data[:i+1], nil
		}
		if len(data) >= tail {
			return data, nil
		}
		if err := r.Fill(); err != nil {
			if len(data) > 0 {
				err = unexpected(err)
			}
			return nil, err
		}
	}
}

// CopyResponse passes one response with its literals to put, unchanged and in pieces
// (RFC 9051 section 4.3: a literal may appear anywhere in a line).
func (r *Reader) CopyResponse(put func([]byte) error) error {
	text := 0    // bytes of text in this line
	cut := false // the buffer starts in the middle of a fragment
	plain := false
	for {
		data := r.Buffered()
		i := bytes.IndexByte(data, '\n')
		if i < 0 {
			if n := len(data) - tail; n > 0 {
				plain = plain || text == 0 && IsStatusLine(data)
				if err := put(data[:n]); err != nil {
					return err
				}
				r.Consume(n)
				text += n
				cut = true
			}
			if text > MaxResponseLine {
				return ErrLineTooLong
			}
			if err := r.Fill(); err != nil {
				return unexpected(err)
			}
			continue
		}
		line := data[:i+1]
		lit, more, err := TrailingLiteral(bytes.TrimSuffix(line[:i], []byte("\r")))
		if plain || more && text == 0 && IsStatusLine(line) {
			more, err = false, nil
		} else if err == nil && cut && !more && announcementCut(line[:i]) {
			err = ErrBadLiteral
		}
		if err != nil {
			return err
		}
		if err := put(line); err != nil {
			return err
		}
		r.Consume(i + 1)
		if !more {
			return nil
		}
		if text += i + 1; text > MaxResponseLine {
			return ErrLineTooLong
		}
		cut = false
		if err := r.CopyN(lit.Size, put); err != nil {
			return err
		}
	}
}

// ReadResponse reads one response with its literals, of at most limit bytes, into memory.
func (r *Reader) ReadResponse(limit int) ([]byte, error) {
	var line []byte
	err := r.CopyResponse(func(p []byte) error {
		if len(line)+len(p) > limit {
			return ErrLineTooLong
		}
		line = append(line, p...)
		return nil
	})
	return line, err
}

// announcementCut reports whether line, the end of a longer one, may be the end of an announcement
// with more digits than any size has.
func announcementCut(line []byte) bool {
	line = bytes.TrimSuffix(line, []byte("\r"))
	if !bytes.HasSuffix(line, []byte("}")) {
		return false
	}
	return len(bytes.TrimLeft(bytes.TrimSuffix(line[:len(line)-1], []byte("+")), "0123456789")) == 0
}
