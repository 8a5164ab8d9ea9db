package locate

import (
	"context"
	"fmt"
	"sync"
	"time"

	"murder/internal/mbox"
)

const (
	// NameInterval is the least time between two barriers for one name.
	NameInterval = 250 * time.Millisecond
	// maxNames bounds the names that a Limiter tracks.
	maxNames = 4096
)

// Limiter batches the barriers of many lookups and limits their rate per name, so that repeated mail to an unknown
// address cannot overload the leader. It delays lookups and never caches a result.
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
	names   map[mbox.Name]*recent
}

// batch is a barrier that has not started yet.
type batch struct {
	done chan struct{}
	err  error
}

// recent is a name that had a barrier lately.
type recent struct {
	again time.Time // when it may have the next
	next  *batch    // for the lookups that wait until then
}

// NewLimiter returns a limiter whose barriers take at most timeout. It calls observe after each one.
func NewLimiter(dir Directory, timeout time.Duration, observe func(took time.Duration, err error)) *Limiter {
	return &Limiter{dir: dir, timeout: timeout, observe: observe, names: make(map[mbox.Name]*recent)}
}

// wait returns nil once everything committed before the call is visible.
func (l *Limiter) wait(ctx context.Context, name mbox.Name) error {
	b := l.request(name)
	select {
	case <-b.done:
		return b.err
	case <-ctx.Done():
		return fmt.Errorf("waiting for the map: %w", ctx.Err())
	}
}

// request returns the first barrier that starts after the call and that the rate limit allows for name.
func (l *Limiter) request(name mbox.Name) *batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	r := l.names[name]
	if r == nil || !now.Before(r.again) && r.next == nil {
		l.evict(now)
		l.names[name] = &recent{again: now.Add(NameInterval)}
		return l.join()
	}
	if r.next == nil {
		r.next = &batch{done: make(chan struct{})}
		time.AfterFunc(r.again.Sub(now), func() { l.release(r) })
	}
	return r.next
}

// release serves the lookups that the rate limit has delayed.
func (l *Limiter) release(r *recent) {
	l.mu.Lock()
	delayed := r.next
	r.next, r.again = nil, time.Now().Add(NameInterval)
	shared := l.join()
	l.mu.Unlock()
	<-shared.done
	delayed.err = shared.err
	close(delayed.done)
}

// evict makes space for another name.
func (l *Limiter) evict(now time.Time) {
	if len(l.names) < maxNames {
		return
	}
	for name, r := range l.names {
		if !now.Before(r.again) && r.next == nil {
			delete(l.names, name)
		}
	}
	if len(l.names) >= maxNames {
		clear(l.names)
	}
}

// join returns the first barrier that has not started.
func (l *Limiter) join() *batch {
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
