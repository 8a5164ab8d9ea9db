package backend

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pausable is a server in memory whose greeting takes a given time, and which can be stopped like a process.
type pausable struct {
	*Set
	delay   atomic.Int64
	stopped atomic.Bool
	dials   atomic.Int64
}

func withPausable(t *testing.T, test func(t *testing.T, p *pausable)) {
	synctest.Test(t, func(t *testing.T) {
		p := new(pausable)
		p.Set = New(Config{Default: Settings{TLS: NoTLS}, Dial: func(context.Context, string) (net.Conn, error) {
			p.dials.Add(1)
			ours, theirs := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, theirs) }()
			go func() {
				time.Sleep(time.Duration(p.delay.Load()))
				for p.stopped.Load() {
					time.Sleep(10 * time.Millisecond)
				}
				greet(theirs)
			}()
			return ours, nil
		}})
		defer time.Sleep(time.Minute) // the probe ends
		defer p.stopped.Store(false)
		test(t, p)
	})
}

const sick = "127.0.0.1"

// interrupted waits for a service, and returns after how long that was interrupted; 0 if not within limit.
func (p *pausable) interrupted(t *testing.T, svc Service, limit time.Duration) time.Duration {
	began := time.Now()
	ctx, done := p.Watch(t.Context(), sick, svc)
	defer done()
	select {
	case <-time.After(limit):
		return 0
	case <-ctx.Done():
		if cause := context.Cause(ctx); !errors.Is(cause, ErrHung) {
			t.Errorf("cause: %v", cause)
		}
		return max(time.Since(began), 1)
	}
}

func TestHungService(t *testing.T) {
	for svc := range services {
		withPausable(t, func(t *testing.T, p *pausable) {
			p.stopped.Store(true)
			if after := p.interrupted(t, svc, time.Minute); after != 2500*time.Millisecond {
				t.Fatalf("%s: first caller waited %v", svc, after)
			}
			for range 20 {
				_, err := p.Dial(t.Context(), sick, svc)
				if after := p.interrupted(t, svc, time.Minute); after != 1 || !errors.Is(err, ErrHung) || !p.Broken(sick, svc) {
					t.Fatalf("%s: later caller waited %v, Dial: %v", svc, after, err)
				}
				time.Sleep(5 * time.Second)
			}
			if n := p.dials.Load(); n > 11 {
				t.Errorf("%s: %d probes in 100 s", svc, n)
			}
			p.stopped.Store(false)
			time.Sleep(20 * time.Millisecond)
			if p.Hung(sick, svc) {
				t.Errorf("%s: still hung after it has resumed", svc)
			}
		})
	}
}

func TestLongCommandIsNoHang(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		p.delay.Store(int64(time.Second))
		if after := p.interrupted(t, IMAP, 10*time.Minute); after != 0 {
			t.Errorf("interrupted after %v", after)
		}
	})
}

// A server at its process limit greets nobody, but its open connections work.
func TestProgressIsNoHang(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		p.stopped.Store(true)
		go func() {
			for range 30 {
				time.Sleep(2 * time.Second)
				p.monitor(sick, LMTP).hear()
			}
		}()
		if after := p.interrupted(t, LMTP, 2*time.Minute); after != 62500*time.Millisecond {
			t.Errorf("interrupted after %v, want 2.5 s after the last byte", after)
		}
	})
}

// A connection that still works ends the verdict, and is not closed because of it.
func TestOpenConnectionGetsLastChance(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		conn, err := p.Dial(t.Context(), sick, NNTP)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		p.stopped.Store(true)
		if p.interrupted(t, NNTP, time.Minute) == 0 {
			t.Fatal("not found hung")
		}
		done := conn.Watch()
		time.Sleep(LastChance / 2)
		if _, err := conn.Read(make([]byte, 1)); err != nil || done() || p.Hung(sick, NNTP) {
			t.Errorf("read: %v, hung: %v", err, p.Hung(sick, NNTP))
		}
	})
}

func TestSlowGreetingIsLearned(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		p.delay.Store(int64(20 * time.Second))
		conn, err := p.Dial(t.Context(), sick, POP3)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Read(make([]byte, 64)); err != nil {
			t.Fatalf("the first caller was not greeted: %v", err)
		}
		time.Sleep(2 * time.Second)
		if after := p.interrupted(t, POP3, time.Minute); after != 0 {
			t.Errorf("interrupted after %v", after)
		}
	})
}

func TestWatchedConnectionIsClosed(t *testing.T) {
	withPausable(t, func(t *testing.T, p *pausable) {
		p.stopped.Store(true)
		conn, err := p.Dial(t.Context(), sick, IMAP)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		done := conn.Watch()
		if _, err := conn.Read(make([]byte, 64)); err == nil || !done() || !p.State(sick)[0].Down() {
			t.Errorf("read: %v, state: %+v", err, p.State(sick))
		}
		time.Sleep(time.Minute)
		if p.Hung(sick, IMAP) {
			t.Error("the verdict outlives the probe")
		}
	})
}
