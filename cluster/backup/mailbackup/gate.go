package mailbackup

import (
	"context"
	"errors"
	"sync"
)

// access is a kind of writer.
type access int

const (
	urgent   access = iota + 1 // interrupts the others
	saving                     // a full run
	sweeping                   // deletes objects, so readers interrupt it too
)

var errInterrupted = errors.New("interrupted by another operation on the repository")

// gate admits one writer at a time. A run can take days, so that short operations interrupt it instead of waiting.
type gate struct {
	mu      sync.Mutex
	changed sync.Cond
	holder  access // 0 if there is none
	cancel  context.CancelCauseFunc
	waiting int // urgent writers
	readers int
}

// hold runs f as the writer. It returns errInterrupted if f had to give way.
func (g *gate) hold(ctx context.Context, kind access, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := g.enter(ctx, kind, cancel); err != nil {
		return err
	}
	defer g.change(func() { g.holder = 0 })

	err := f(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (g *gate) enter(ctx context.Context, kind access, cancel context.CancelCauseFunc) error {
	defer context.AfterFunc(ctx, func() { g.change(func() {}) })()
	g.mu.Lock()
	defer g.mu.Unlock()

	if kind == urgent {
		g.waiting++
		defer func() { g.waiting--; g.changed.Broadcast() }()
		g.interrupt()
	}
	for ctx.Err() == nil && (g.holder != 0 || kind != urgent && g.waiting > 0) {
		g.changed.Wait()
	}

	if kind == sweeping && g.readers > 0 {
		return errInterrupted
	}
	if ctx.Err() == nil {
		g.holder, g.cancel = kind, cancel
	}
	return ctx.Err()
}

// interrupt needs the lock.
func (g *gate) interrupt() {
	if g.holder > urgent {
		g.cancel(errInterrupted)
	}
}

func (g *gate) read() (done func()) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.readers++
	for g.holder == sweeping {
		g.interrupt()
		g.changed.Wait()
	}
	return sync.OnceFunc(func() { g.change(func() { g.readers-- }) })
}

func (g *gate) change(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
	g.changed.Broadcast()
}
