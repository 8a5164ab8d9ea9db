package locate

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Limiter batches the barriers of many lookups, so that mail to unknown addresses cannot overload the leader. It never
// caches a result.
//
// One barrier runs at a time. Lookups that arrive meanwhile share the next one, because the running one may have started
// too early for them.
type Limiter struct {
	dir     Directory
	timeout time.Duration
	observe func(took time.Duration, err error)

	mu      sync.Mutex
	running bool
	next    *batch
}

// batch is a barrier that has not started yet.
type batch struct {
	done chan struct{}
	err  error
}

// NewLimiter returns a limiter whose barriers take at most timeout. It calls observe after each one.
func NewLimiter(dir Directory, timeout time.Duration, observe func(took time.Duration, err error)) *Limiter {
	return &Limiter{dir: dir, timeout: timeout, observe: observe}
}

// wait returns nil once everything committed before the call is visible.
func (l *Limiter) wait(ctx context.Context) error {
	b := l.join()
	select {
	case <-b.done:
		return b.err
	case <-ctx.Done():
		return fmt.Errorf("waiting for the map: %w", ctx.Err())
	}
}

// join returns the first barrier that has not started.
func (l *Limiter) join() *batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next = &batch{done: make(chan struct{})}
	}
	if !l.running {
		l.running = true
		go l.run()
	}
	return l.next
}

// run performs barriers as long as a lookup waits for one.
func (l *Limiter) run() {
	for {
		l.mu.Lock()
		b := l.next
		l.next = nil
		if b == nil {
			l.running = false
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
		b.err = l.barrier()
		close(b.done)
	}
}

func (l *Limiter) barrier() (err error) {
	began := time.Now()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("reading the map: panic: %v", p)
		}
		l.observe(time.Since(began), err)
	}()
	ctx, cancel := context.WithTimeout(context.Background(), l.timeout)
	defer cancel()
	_, err = l.dir.Barrier(ctx)
	return err
}
