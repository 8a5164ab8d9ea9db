package imapclient

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"murder/internal/imapwire"
)

// Command is a command for Stream. Its methods append to it and add no spaces. It can be sent once.
type Command struct {
	// NonSync sends literals as {n+}, without waiting for the server. Use it only where the server cannot reject the command
	// halfway, or it may read the rest of a literal as commands. Cyrus 3.6.1 crashes on {n} inside SYNCAPPLY.
	NonSync bool
	// IdleTimeout limits each read and write. With 0, only the context and the deadline of Conn.Net apply.
	IdleTimeout time.Duration

	parts []part
}

// part is text, or size bytes from body.
type part struct {
	text     string
	body     io.Reader
	size     int64
	announce bool
}

// NewCommand starts a command with text, such as "APPEND ".
func NewCommand(text string) *Command { return new(Command).Text(text) }

// Text appends protocol syntax, which must not contain a line break. Use Quoted for names and other values.
func (c *Command) Text(text string) *Command { return c.add(part{text: text}) }

// Quoted appends a value as a quoted string, or as a literal if it cannot be quoted.
func (c *Command) Quoted(s string) *Command {
	if imapwire.Quotable(s) {
		return c.Text(`"` + s + `"`)
	}
	return c.Literal(int64(len(s)), strings.NewReader(s))
}

// Literal appends a literal with the next size bytes of body.
func (c *Command) Literal(size int64, body io.Reader) *Command {
	return c.add(part{body: body, size: size, announce: true})
}

// Raw appends the next size bytes of body unchecked. It is for syntax with its own framing, such as a Cyrus dlist file.
func (c *Command) Raw(size int64, body io.Reader) *Command {
	return c.add(part{body: body, size: size})
}

func (c *Command) add(p part) *Command {
	c.parts = append(c.parts, p)
	return c
}

func (c *Command) hasLineBreak() bool {
	return slices.ContainsFunc(c.parts, func(p part) bool { return strings.ContainsAny(p.text, "\r\n") })
}

// Stream runs a command of any size and calls handle, unless it is nil, for each untagged response. What handle does not
// read is skipped. NO and BAD are a *StatusError. Any other failure, including an error from handle or from a literal's
// source, closes the connection, so an incomplete command is never completed.
func (c *Conn) Stream(ctx context.Context, cmd *Command, handle func(*Response) error) error {
	if cmd.hasLineBreak() {
		return ErrMultipleCommands
	}
	s := &stream{conn: c, tag: c.nextTag(), idle: cmd.IdleTimeout, handle: handle}
	if s.idle > 0 {
		defer c.Net.SetDeadline(time.Time{})
	}
	return c.within(ctx, func() error {
		err := s.run(cmd)
		if err != nil && !s.completed { // whatever the error wraps: it may come from a command on another connection
			c.Net.Close()
		}
		return err
	})
}

// stream is one command in progress.
type stream struct {
	conn      *Conn
	tag       string
	idle      time.Duration
	handle    func(*Response) error
	completed bool // the tagged response has been read
}

func (s *stream) extendDeadline() {
	if s.idle > 0 {
		s.conn.Net.SetDeadline(time.Now().Add(s.idle))
	}
}

// Write sends p to the server.
func (s *stream) Write(p []byte) (int, error) {
	s.extendDeadline()
	n, err := s.conn.Net.Write(p)
	if err != nil {
		return n, protocolError(err)
	}
	return n, nil
}

func (s *stream) run(cmd *Command) error {
	w := bufio.NewWriterSize(s, imapwire.ChunkSize) // keeps its first error for Flush
	if err := s.send(w, cmd); err != nil {
		return err
	}
	return s.await(w, false)
}

// send writes a command to w. Its end may remain in the buffer.
func (s *stream) send(w *bufio.Writer, cmd *Command) error {
	fmt.Fprint(w, s.tag, " ")
	for _, p := range cmd.parts {
		switch {
		case p.body == nil && !p.announce:
			fmt.Fprint(w, p.text)
			continue
		case p.announce && cmd.NonSync:
			fmt.Fprintf(w, "{%d+}\r\n", p.size)
		case p.announce:
			fmt.Fprintf(w, "{%d}\r\n", p.size)
			if err := s.await(w, true); err != nil {
				return err
			}
		}
		if n, err := io.CopyN(w, p.body, p.size); err != nil {
			return fmt.Errorf("sending a literal, after %d of %d bytes: %w", n, p.size, err)
		}
	}
	_, err := w.WriteString("\r\n")
	return err
}

// await flushes w and reads responses up to a continuation request if more is set, otherwise up to the tagged one.
func (s *stream) await(w *bufio.Writer, more bool) error {
	if err := w.Flush(); err != nil {
		return err
	}
	for {
		s.extendDeadline()
		head, err := s.conn.In.Head()
		if err != nil {
			return protocolError(err)
		}
		if head[0] == '*' {
			if err := s.untagged(head); err != nil {
				return err
			}
			continue
		}
		line, err := s.conn.In.ReadResponse(maxResponse)
		if err != nil {
			return protocolError(err)
		}
		if more && line[0] == '+' {
			return nil
		}
		if bytes.HasPrefix(line, []byte(s.tag+" ")) {
			if err := statusError(line); err != nil || !more {
				s.completed = true
				return err
			}
		}
		return fmt.Errorf("%w: unexpected response %.80q", ErrProtocol, line)
	}
}

func (s *stream) untagged(head []byte) error {
	r := &Response{s: s, head: string(head[:min(len(head), headSize)]), status: imapwire.IsStatusLine(head)}
	if s.handle != nil {
		if err := s.handle(r); err != nil {
			return err
		}
	}
	_, err := io.Copy(io.Discard, r)
	return err
}
