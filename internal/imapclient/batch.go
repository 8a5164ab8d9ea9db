package imapclient

import (
	"bufio"
	"context"
	"errors"
	"time"

	"murder/internal/imapwire"
)

// Batch says how StreamBatch runs its commands.
type Batch struct {
	// Window is how many commands are sent before their responses are read. Either the commands of a window or their
	// responses must fit the socket buffers, or both sides wait for each other.
	Window int
	// IdleTimeout limits each read and write.
	IdleTimeout time.Duration
	// Untagged, unless it is nil, gets the untagged responses to the i-th command.
	Untagged func(i int, r *Response) error
	// Refused gets a NO or BAD, and returns nil to continue. If it is nil, a refusal ends the batch.
	Refused func(i int, refusal *StatusError) error
}

// StreamBatch is Stream for many commands, without a round trip for each. It runs those that produce passes to send.
// Literals are non-synchronizing. Any error closes the connection.
func (c *Conn) StreamBatch(ctx context.Context, b Batch, produce func(send func(*Command) error) error) error {
	defer c.Net.SetDeadline(time.Time{})
	s := &stream{conn: c, idle: b.IdleTimeout}
	w := bufio.NewWriterSize(s, imapwire.ChunkSize)
	var pending []string // tags
	done := 0
	if b.Untagged != nil {
		s.handle = func(r *Response) error { return b.Untagged(done, r) }
	}
	collect := func() error {
		for _, tag := range pending {
			s.tag, s.completed = tag, false
			err := s.await(w, false)
			if refusal, ok := errors.AsType[*StatusError](err); ok && s.completed && b.Refused != nil {
				err = b.Refused(done, refusal)
			}
			if err != nil {
				return err
			}
			done++
		}
		pending = pending[:0]
		return nil
	}
	send := func(cmd *Command) error {
		if cmd.hasLineBreak() {
			return ErrMultipleCommands
		}
		cmd.NonSync, s.tag = true, c.nextTag()
		if err := s.send(w, cmd); err != nil {
			return err
		}
		if pending = append(pending, s.tag); len(pending) < b.Window {
			return nil
		}
		return collect()
	}
	return c.within(ctx, func() error {
		err := produce(send)
		if err == nil {
			err = collect()
		}
		if err != nil {
			c.Net.Close()
		}
		return err
	})
}
