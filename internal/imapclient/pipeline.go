package imapclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"time"

	"murder/internal/imapwire"
)

// pipelineBytes is how much Pipeline sends before it reads. It fits the socket buffers, so the write ends even if the
// server is blocked on its responses.
const pipelineBytes = 16 << 10

// Pipeline runs many short commands without a round trip for each, and calls handle with the responses to the i-th, in
// order. refusal is nil after OK. Literals in commands must be non-synchronizing. timeout limits each batch. Any error,
// also from handle, closes the connection.
func (c *Conn) Pipeline(ctx context.Context, commands iter.Seq[string], timeout time.Duration,
	handle func(i int, untagged []string, refusal *StatusError) error) error {
	return c.pipeline(ctx, commands, pipelineBytes, timeout, handle)
}

// RunTogether sends a few commands of any size before it reads a response. It reads all responses, and returns the refusals.
func (c *Conn) RunTogether(ctx context.Context, timeout time.Duration, commands ...string) error {
	var refusals error
	err := c.pipeline(ctx, slices.Values(commands), math.MaxInt, timeout, func(_ int, _ []string, refusal *StatusError) error {
		if refusal != nil {
			refusals = errors.Join(refusals, refusal)
		}
		return nil
	})
	return errors.Join(err, refusals)
}

func (c *Conn) pipeline(ctx context.Context, commands iter.Seq[string], batchBytes int, timeout time.Duration,
	handle func(i int, untagged []string, refusal *StatusError) error) error {
	defer c.Net.SetDeadline(time.Time{})
	var batch []string
	size, done := 0, 0
	flush := func() error {
		c.Net.SetDeadline(time.Now().Add(timeout))
		seq := c.TagSeq
		if _, err := c.Send(batch...); err != nil {
			return err
		}
		for range batch {
			seq++
			untagged, refusal, err := c.readResult(c.TagPrefix + strconv.Itoa(seq) + " ")
			if err == nil {
				err = handle(done, untagged, refusal)
			}
			if err != nil {
				c.Net.Close()
				return err
			}
			done++
		}
		batch, size = batch[:0], 0
		return nil
	}
	return c.within(ctx, func() error {
		for cmd := range commands {
			if imapwire.SplitCommand([]byte(cmd+"\r\n")) == nil {
				c.Net.Close()
				return ErrMultipleCommands
			}
			if batch, size = append(batch, cmd), size+len(cmd); size >= batchBytes {
				if err := flush(); err != nil {
					return err
				}
			}
		}
		return flush()
	})
}

// readResult reads responses up to the one that begins with tag.
func (c *Conn) readResult(tag string) (untagged []string, refusal *StatusError, err error) {
	for left := maxResponse; len(untagged) < maxLines; {
		line, err := c.In.ReadResponse(left)
		if err != nil {
			return nil, nil, protocolError(err)
		}
		if left -= len(line); !bytes.HasPrefix(line, []byte(tag)) {
			untagged = append(untagged, string(bytes.TrimRight(line, "\r\n")))
			continue
		}
		if st, code, text := imapwire.ParseStatus(line); st != imapwire.OK {
			refusal = &StatusError{st, code, text}
		}
		return untagged, refusal, nil
	}
	return nil, nil, fmt.Errorf("%w: endless response", ErrProtocol)
}
