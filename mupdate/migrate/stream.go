package migrate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/internal/mbox"
	"murder/internal/sleep"
	"murder/mupdate"
)

// Receiver gets the rows of a stream, in the master's order.
type Receiver = interface {
	Row(e mbox.Entry, deleted bool) error
	Complete() error // the dump is over
}

// promptness is how often the master is asked for what is pending. A NOOP costs it a millisecond.
const promptness = 100 * time.Millisecond

// Stream follows the master's map until ctx ends or the stream breaks: a whole dump, then each change. Each call costs
// the site a dump.
func (m *Master) Stream(ctx context.Context, to Receiver) error {
	c, err := m.dial(ctx, dumpTime)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var prompting sync.WaitGroup
	defer prompting.Wait()
	defer cancel(nil)
	defer m.streams(nil)
	err = c.Update(ctx, nil, mupdate.Events{
		Row: func(e mbox.Entry) error { return to.Row(e, e.State == mbox.Absent) },
		Synced: func() error {
			m.streams(c)
			prompting.Go(func() { m.prompt(ctx, cancel, c) })
			return to.Complete()
		},
	})
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return fmt.Errorf("the stream from %s has ended: %w", m.address(), err)
}

func (m *Master) streams(c *mupdate.Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stream = c
}

// prompt keeps asking for changes, and breaks a stream that stays silent while the master answers others.
func (m *Master) prompt(ctx context.Context, broken context.CancelCauseFunc, c *mupdate.Client) {
	for ctx.Err() == nil {
		limited, cancel := context.WithTimeout(ctx, m.limit.silent)
		err := c.CatchUp(limited)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && m.answers() {
			limited, cancel = context.WithTimeout(ctx, m.limit.silent/5)
			if c.CatchUp(limited) != nil {
				broken(errors.New("it is idle, although the master responds on other connections"))
			}
			cancel()
		}
		sleep.For(ctx, promptness)
	}
}

// Noop returns when all that the master had answered before the call has been handed to the Receiver. It fails at once
// while there is no stream.
func (m *Master) Noop(ctx context.Context) error {
	m.mu.Lock()
	c := m.stream
	m.mu.Unlock()
	if c == nil {
		return mupdate.ErrNotStreaming
	}
	return c.CatchUp(ctx)
}
