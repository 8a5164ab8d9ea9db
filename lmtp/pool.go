package lmtp

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/backend"
	"murder/internal/mbox"
)

// pools holds the connections to all backends. Every one pins a process there, so they are few and
// short-lived.
type pools struct {
	ctx     context.Context // ends with the server
	cfg     *Config
	metrics *metrics

	mu     sync.Mutex
	closed bool
	m      map[mbox.Server]*pool
}

func newPools(ctx context.Context, cfg *Config, m *metrics) *pools {
	return &pools{ctx: ctx, cfg: cfg, metrics: m, m: make(map[mbox.Server]*pool)}
}

func (ps *pools) of(server mbox.Server) *pool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.m[server]
	if p == nil {
		p = &pool{ctx: ps.ctx, cfg: ps.cfg, server: server, closed: ps.closed, seconds: ps.metrics.deliveries.WithLabelValues(string(server)),
			loops: ps.metrics.alerts.WithLabelValues("loop"), admission: admission{turn: make(chan struct{}, 1)}}
		ps.m[server] = p
	}
	return p
}

// close ends unused connections and lets no new ones begin.
func (ps *pools) close() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.closed = true
	for _, p := range ps.m {
		p.close()
	}
}

// errBusy means that no connection became free in time.
var errBusy = errors.New("no connection to the backend became free")

// progress is when a backend last responded or was given new work.
type progress struct{ at atomic.Int64 }

// started makes the times of progress monotonic.
var started = time.Now()

func (p *progress) note()              { p.at.Store(int64(time.Since(started))) }
func (p *progress) age() time.Duration { return time.Since(started) - time.Duration(p.at.Load()) }

// pool is the connections to one backend.
type pool struct {
	ctx     context.Context
	cfg     *Config
	server  mbox.Server
	seconds prometheus.Observer // from the client's final dot to the last reply
	loops   prometheus.Counter  // times that it was a frontend

	progress  progress
	admission admission
	repeats   repeats
	outage    outage

	mu      sync.Mutex
	closed  bool
	usual   time.Duration  // how long the last transaction took
	open    int            // connections, and permissions to open one
	idle    []*client      // the last used at the end
	waiters []chan *client // first come, first served; nil is a permission to open one
}

// get returns a connection that is signed on. With fresh it is a new one. Without wait there must be
// one, or room for one, at once.
func (p *pool) get(ctx context.Context, fresh, wait bool) (*client, error) {
	ctx, done := p.cfg.Backends.Watch(ctx, p.server, backend.LMTP)
	defer done()
	c, err := p.take(ctx, fresh, wait)
	if err != nil && errors.Is(context.Cause(ctx), backend.ErrHung) {
		err = backend.ErrHung
	}
	return c, err
}

func (p *pool) take(ctx context.Context, fresh, wait bool) (*client, error) {
	c, err := p.slot(ctx, wait)
	if err != nil {
		return nil, err
	}
	if c != nil && (fresh || c.expired(p.cfg)) {
		c.quit()
		c = nil
	}
	if c == nil {
		if c, err = p.connect(ctx, fresh); err != nil {
			if errors.Is(err, backend.ErrLoop) {
				p.loops.Inc()
			}
			p.release()
			return nil, err
		}
		c.conn.Pooled(func() bool { return p.expire(c) })
	}
	c.taken = time.Now()
	return c, nil
}

// spareAfter is how often a caller who waits for a new connection looks for one that has become idle.
const spareAfter = 500 * time.Millisecond

// connect opens a connection. Unless it must be fresh, one that becomes idle meanwhile takes its place: a backend at its
// maxchild greets nobody, and would look hung although that connection works.
func (p *pool) connect(ctx context.Context, fresh bool) (*client, error) {
	ctx, cancel := context.WithCancel(ctx)
	spare := make(chan *client, 1)
	go func() {
		defer close(spare)
		for !fresh {
			select {
			case <-ctx.Done():
				return
			case <-time.After(spareAfter):
			}
			if c := p.spare(); c != nil {
				spare <- c
				cancel()
				return
			}
		}
	}()
	c, err := dial(ctx, p.cfg, p.server, &p.progress)
	cancel()
	idle := <-spare
	if idle == nil {
		return c, err
	}
	if err == nil {
		c.quit()
	}
	p.release()
	return idle, nil
}

// spare returns an unused connection if nobody waits for one, or nil.
func (p *pool) spare() *client {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.idle)
	if p.closed || n == 0 || p.idle[n-1].expired(p.cfg) {
		return nil
	}
	c := p.idle[n-1]
	p.idle = p.idle[:n-1]
	c.expiry.Stop()
	c.taken = time.Now()
	p.progress.note()
	return c
}

// slot returns an unused connection, or nil for the permission to open one.
func (p *pool) slot(ctx context.Context, wait bool) (*client, error) {
	p.mu.Lock()
	switch n := len(p.idle); {
	case p.closed:
		p.mu.Unlock()
		return nil, errBusy
	case n > 0:
		c := p.idle[n-1]
		p.idle = p.idle[:n-1]
		c.expiry.Stop()
		p.progress.note()
		p.mu.Unlock()
		return c, nil
	case p.open < p.cfg.Limits.BackendConns:
		p.open++
		p.progress.note()
		p.mu.Unlock()
		return nil, nil
	case !wait || len(p.waiters) >= p.cfg.Limits.BackendWaiters:
		p.mu.Unlock()
		return nil, errBusy
	}
	w := make(chan *client, 1)
	p.waiters = append(p.waiters, w)
	p.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, p.cfg.Limits.BackendWait)
	defer cancel()
	for left := p.patience(); left > 0 && ctx.Err() == nil; left = p.patience() {
		select {
		case c := <-w:
			return c, nil
		case <-time.After(left):
		case <-ctx.Done():
		}
	}
	if p.forget(w) {
		return nil, errBusy
	}
	// It came at the last moment.
	return <-w, nil
}

// patience is how much longer waiters bear with a silent backend. This covers one that still greets, and so does not
// count as hung, but finishes no delivery, as when its disk has stalled.
func (p *pool) patience() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.cfg.Limits.BackendSilence, 2*p.usual) - p.progress.age()
}

// stalled reports whether all connections are in use, and silent for longer than waiters bear.
func (p *pool) stalled() bool {
	p.mu.Lock()
	exhausted := len(p.idle) == 0 && p.open >= p.cfg.Limits.BackendConns
	p.mu.Unlock()
	return exhausted && p.patience() <= 0
}

// forget takes a waiter out of the line; false means that it has been served.
func (p *pool) forget(w chan *client) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, other := range p.waiters {
		if other == w {
			p.waiters = append(p.waiters[:i], p.waiters[i+1:]...)
			return true
		}
	}
	return false
}

// put gives a connection back for others to use.
func (p *pool) put(c *client) {
	c.uses++
	c.conn.Served()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.usual = time.Since(c.taken)
	switch {
	case p.closed || c.expired(p.cfg):
		go c.quit()
		p.releaseLocked()
	case len(p.waiters) > 0:
		p.serve(c)
	default:
		p.idle = append(p.idle, c)
		c.expiry = time.AfterFunc(p.cfg.Limits.BackendIdle, func() { p.expire(c) })
	}
}

// drop closes a connection that is of no more use.
func (p *pool) drop(c *client) {
	c.conn.Close()
	p.release()
}

// release gives a permission back.
func (p *pool) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.releaseLocked()
}

func (p *pool) releaseLocked() {
	if len(p.waiters) > 0 {
		p.serve(nil)
	} else {
		p.open--
	}
}

func (p *pool) serve(c *client) {
	w := p.waiters[0]
	p.waiters = p.waiters[1:]
	p.progress.note()
	w <- c
}

// expire closes a connection if it is unused, and reports whether it did.
func (p *pool) expire(c *client) bool {
	p.mu.Lock()
	for i, other := range p.idle {
		if other == c {
			p.idle = append(p.idle[:i], p.idle[i+1:]...)
			p.open--
			c.expiry.Stop()
			p.mu.Unlock()
			c.quit()
			return true
		}
	}
	p.mu.Unlock()
	return false
}

func (p *pool) close() {
	p.mu.Lock()
	idle := p.idle
	p.closed, p.idle = true, nil
	p.open -= len(idle)
	p.mu.Unlock()
	for _, c := range idle {
		c.expiry.Stop()
		c.quit()
	}
}
