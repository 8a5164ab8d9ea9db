package listen

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"
)

// ErrClosing means that a server is shutting down and takes nobody in any more.
var ErrClosing = errors.New("shutting down")

// drainInterval is how often Shutdown retries the sessions that were busy.
const drainInterval = 100 * time.Millisecond

// Session is a client that a Gate has let in. Its methods may be called from any goroutine.
type Session interface {
	comparable
	// Drain ends the session if that does no harm now. It is called again until the session has ended.
	Drain()
	// Cut ends it now.
	Cut()
}

// Gate lets clients into a server: it accepts them, bounds their number, knows who is inside, and sees
// them out when the server shuts down. Its methods may be called from any goroutine.
type Gate[S Session] struct {
	Limit *Slots
	Log   *slog.Logger

	listeners Listeners
	work      sync.WaitGroup // connections

	mu      sync.Mutex
	closing bool
	inside  map[S]struct{}
}

// Serve runs serve in a goroutine of its own for every connection that ln accepts, until Shutdown, which
// makes it return nil, or until ln fails. serve closes the connection. Serve closes ln.
func (g *Gate[S]) Serve(ln net.Listener, serve func(net.Conn)) error {
	g.Limit.ShareFiles(ln)
	return g.listeners.Serve(ln, g.Log, func(conn net.Conn) { g.Go(conn, serve) })
}

// Go is Serve for one connection that was accepted elsewhere.
func (g *Gate[S]) Go(conn net.Conn, serve func(net.Conn)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closing {
		conn.Close()
		return
	}
	g.work.Go(func() { serve(conn) })
}

// Enter lets a session in, and returns its slot and how it leaves. evict is as for Slots.Acquire. The error is
// ErrClosing, or says which limit has been reached.
func (g *Gate[S]) Enter(from netip.Addr, s S, evict func()) (_ *Slot, leave func(), err error) {
	slot, err := g.Limit.Acquire(from, evict)
	if err != nil {
		return nil, nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closing {
		slot.Release()
		return nil, nil, ErrClosing
	}
	if g.inside == nil {
		g.inside = make(map[S]struct{})
	}
	g.inside[s] = struct{}{}
	return slot, func() {
		g.mu.Lock()
		delete(g.inside, s)
		g.mu.Unlock()
		slot.Release()
	}, nil
}

// Inside returns the sessions, in no order.
func (g *Gate[S]) Inside() []S {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := make([]S, 0, len(g.inside))
	for s := range g.inside {
		all = append(all, s)
	}
	return all
}

// Shutdown stops accepting, drains the sessions and waits for their end. When ctx ends first it cuts
// those that are left, and returns ctx's error.
func (g *Gate[S]) Shutdown(ctx context.Context) error {
	g.mu.Lock()
	g.closing = true
	g.mu.Unlock()
	g.listeners.Close()
	done := make(chan struct{})
	go func() {
		g.work.Wait()
		close(done)
	}()
	retry := time.NewTicker(drainInterval)
	defer retry.Stop()
	for expired := false; !expired; {
		for _, s := range g.Inside() {
			s.Drain()
		}
		select {
		case <-done:
			return nil
		case <-retry.C:
		case <-ctx.Done():
			expired = true
		}
	}
	for _, s := range g.Inside() {
		s.Cut()
	}
	<-done
	return ctx.Err()
}
