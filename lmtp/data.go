package lmtp

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
)

// message is what DATA brought, as backends get it but for the final dot.
type message struct {
	spool *spool
	head  []byte // fields added in front
	size  int64  // octets without stuffed dots, with head
	ids   messageIDs
	// refusal is why the message goes nowhere; its code is 0 if it does.
	refusal reply
}

// content reads the message without head, and with stuffed dots.
func (m *message) content() io.Reader { return io.NewSectionReader(m.spool.reader(), 0, m.spool.size) }

// receive reads DATA to its end whatever becomes of it, at the speed of the disk and never of a
// backend. An error means that the client is gone: there is no message.
func (ss *session) receive() (*message, error) {
	m := &message{spool: &spool{store: ss.srv.store}}
	limits := &ss.cfg.Limits
	began := time.Now()
	n := normaliser{maxLine: limits.Line, fold: ss.cfg.Fold}
	for done := false; !done; {
		if ss.in.Buffered() == 0 {
			if err := ss.moreOf(); err != nil {
				m.spool.close()
				return nil, err
			}
		}
		done = ss.piece(m, &n)
	}
	m.ids = ss.ids.finish()
	m.head = ss.received()
	m.identify()
	m.size = n.size + int64(len(m.head))
	ss.swift = !ss.tx.late && time.Since(began) < min(swiftMessage, limits.Ahead)
	return m, nil
}

// piece adds what has been read to the message, and reports whether it is complete.
func (ss *session) piece(m *message, n *normaliser) (done bool) {
	buf := pieces.Get().(*[pieceSize]byte)
	defer pieces.Put(buf)
	src, _ := ss.in.Peek(ss.in.Buffered())
	out, used, done := n.feed(buf[:0], src)
	ss.in.Discard(used)
	ss.ids.feed(out)
	if m.refusal.code == 0 {
		m.refusal = ss.judge(n)
	}
	if m.refusal.code != 0 {
		return done
	}
	if _, err := m.spool.Write(out); err != nil {
		ss.log.Error("cannot spool a message", "err", err)
		m.refusal = replySpoolError
		if errors.Is(err, errNoSpace) {
			m.refusal = replySpoolFull
		}
	}
	return done
}

// moreOf waits for more of a message whose beginning it knows. Backends that have been told of it ahead
// wait for a while only.
func (ss *session) moreOf() error {
	if ss.told() {
		err := ss.more(min(ss.ahead(), ss.cfg.Limits.Data))
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		ss.tx.expire()
	}
	return ss.more(ss.cfg.Limits.Data)
}

// more waits for octets of a message.
func (ss *session) more(patience time.Duration) error {
	if err := ss.flush(); err != nil {
		return err
	}
	if err := ss.arm(patience); err != nil {
		return err
	}
	_, err := ss.in.Peek(1)
	return err
}

// judge says why a message, as far as it has been read, cannot be delivered.
func (ss *session) judge(n *normaliser) reply {
	switch {
	case n.nul:
		return replyBadContent
	case n.long:
		return replyLongLines
	case ss.cfg.MaxMessage > 0 && n.size > ss.cfg.MaxMessage:
		return replyTooBig
	case ss.cfg.Limits.Received > 0 && n.received > ss.cfg.Limits.Received:
		return replyHops
	}
	return reply{}
}

// received returns our trace field (RFC 5321 section 4.4, RFC 3848). Return-Path is the backend's to add.
func (ss *session) received() []byte {
	if ss.cfg.NoTrace {
		return nil
	}

	with := "LMTP"
	if ss.tls != nil {
		with += "S"
	}
	if ss.authc != "" {
		with += "A"
	}
	from := "unix socket"
	if ss.peer.IsValid() {
		from = "[" + ss.peer.Addr().String() + "]"
		if ss.peer.Addr().Is6() {
			from = "[IPv6:" + from[1:] // RFC 5321 section 4.1.3
		}
	}
	return fmt.Appendf(nil, "Received: from %s (%s)\r\n\tby %s with %s id %s;\r\n\t%s\r\n",
		ss.lhlo, from, ss.cfg.Hostname, with, ss.id, time.Now().Format(time.RFC1123Z))
}

const pieceSize = 64 << 10

var pieces = sync.Pool{New: func() any { return new([pieceSize]byte) }}

// sendTo writes the message and the final dot in pieces of 64 KiB, gathered so that a small message
// is one write. stall bounds each write. whole is false if the final dot is certain not to have left: a backend that
// speaks before it does not get it.
func (m *message) sendTo(c *client, stall time.Duration) (whole bool, err error) {
	buf := pieces.Get().(*[pieceSize]byte)
	defer pieces.Put(buf)
	content := io.MultiReader(
		strings.NewReader(string(m.head)),
		m.content(),
		strings.NewReader(".\r\n"),
	)
	for {
		n, err := fill(content, buf[:])
		if err != nil && !errors.Is(err, io.EOF) {
			return false, fmt.Errorf("reading the spool: %w", err)
		}
		if n > 0 {
			if err := c.conn.Unasked(c.in); err != nil {
				return false, err
			}
			c.conn.SetWriteDeadline(time.Now().Add(stall))
			if _, err := c.conn.Write(buf[:n]); err != nil {
				return false, err
			}
		}
		if err != nil {
			return true, nil
		}
	}
}

// fill reads until buf is full or r ends.
func fill(r io.Reader, buf []byte) (n int, err error) {
	for n < len(buf) && err == nil {
		var k int
		k, err = r.Read(buf[n:])
		n += k
	}
	return n, err
}
