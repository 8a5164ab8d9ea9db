package backend

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/mbox"
)

// A service is hung when a caller waits for it, none of its connections receives a byte, and a new connection gets no
// greeting either. Cyrus runs one process per connection, so a long command on a working server passes the last test.
const (
	// quietAfter is how long a service may be silent while a caller waits, before a probe connects to it.
	quietAfter = time.Second
	// probeWait is how long the probe's greeting may take. A server that is known to greet slowly gets twice its usual time.
	probeWait = 1500 * time.Millisecond
	// probeLife is when a probe gives up its connection and opens a new one. It is as long as LMTP waits for a greeting:
	// a server that needs longer than the probe, say for a reverse DNS lookup, would never get mail.
	probeLife = 30 * time.Second
	// LastChance is how long a connection to a hung service may still take to respond. A server at its maxchild greets
	// nobody, and so looks hung until one of its existing connections says something.
	LastChance = 250 * time.Millisecond
)

// ErrHung means that a service has stopped responding. It wraps ErrBreakerOpen.
var ErrHung = kindOf(ErrBreakerOpen, "backend is not responding")

// Watch declares that the caller waits for a response from a service, until it calls done. The returned context is
// canceled with the cause ErrHung once the service is hung: after 2.5 s, or at once if that is already known. A service
// that is only slow never cancels it. A caller who must not be interrupted ignores the context; others still benefit.
func (s *Set) Watch(ctx context.Context, name mbox.Server, svc Service) (watched context.Context, done func()) {
	watched, cancel := context.WithCancelCause(ctx)
	m := s.monitor(name, svc)
	w := m.add(cancel)
	return watched, func() {
		m.remove(w)
		cancel(nil)
	}
}

// Watch is Set.Watch for one connection: it closes the connection once the service is hung, or after LastChance if that is
// already known. done reports whether it did.
func (c *Conn) Watch() (done func() (hung bool)) {
	m := &c.srv.monitors[c.svc]
	watch := func() *waiter { return m.add(func(error) { c.raw.Close() }) }
	if !m.refuses() {
		w := watch()
		return func() bool { return m.remove(w) }
	}
	started := make(chan *waiter, 1)
	later := time.AfterFunc(LastChance, func() { started <- watch() })
	return func() bool { return !later.Stop() && m.remove(<-started) }
}

// Heard records that bytes have arrived. It is for callers that read from the socket without Conn.Read.
func (c *Conn) Heard() { c.srv.monitors[c.svc].hear() }

// Hung reports whether a service is known to be hung. Dial then fails at once with ErrHung. The first byte from the
// service ends that state.
func (s *Set) Hung(name mbox.Server, svc Service) bool { return s.monitor(name, svc).refuses() }

func (s *Set) monitor(name mbox.Server, svc Service) *monitor {
	s.mu.RLock()
	srv := s.servers[name]
	s.mu.RUnlock()
	if srv == nil {
		_, srv = s.use(name)
	}
	return &srv.monitors[svc]
}

// monitor detects that one service of one server is hung.
type monitor struct {
	set   *Set
	name  mbox.Server
	svc   Service
	epoch time.Time // the durations below count from here

	breaker *breaker

	heard atomic.Int64 // when the last byte arrived
	hung  atomic.Bool
	asked atomic.Bool // a caller was refused during the current probe

	mu       sync.Mutex
	waiters  map[*waiter]struct{}
	checking bool          // a call of check is scheduled
	probe    *hangProbe    // nil if none runs
	greeting time.Duration // how long the service takes to greet, as far as a probe has seen
}

type waiter struct {
	since       time.Duration
	interrupt   func(cause error) // must not block
	interrupted bool
}

type hangProbe struct {
	began   time.Duration
	cancel  context.CancelFunc
	overdue bool // it has led to the verdict
}

func (m *monitor) now() time.Duration { return time.Since(m.epoch) }

func (m *monitor) refuses() bool {
	if !m.hung.Load() {
		return false
	}
	m.asked.Store(true)
	return true
}

func (m *monitor) add(interrupt func(error)) *waiter {
	w := &waiter{since: m.now(), interrupt: interrupt}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refuses() {
		w.interrupted = true
		interrupt(ErrHung)
		return w
	}
	m.waiters[w] = struct{}{}
	if !m.checking {
		m.checking = true
		time.AfterFunc(quietAfter, m.check)
	}
	return w
}

// remove ends a wait and reports whether it was interrupted.
func (m *monitor) remove(w *waiter) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.waiters, w)
	// An overdue probe continues: it notices the recovery, or measures a slow greeting.
	if len(m.waiters) == 0 && m.probe != nil && !m.probe.overdue {
		m.probe.cancel()
		m.probe = nil
	}
	return w.interrupted
}

// hear records a sign of life.
func (m *monitor) hear() {
	m.heard.Store(int64(m.now()))
	if m.hung.Load() && m.hung.Swap(false) {
		m.set.log.Info("backend is responding again", "backend", string(m.name), "service", m.svc.String())
	}
}

// greeted records how long a connection waited for its greeting.
func (m *monitor) greeted(after time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.greeting = min(m.greeting, after)
}

// check runs at least once a second while callers wait.
func (m *monitor) check() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.waiters) == 0 {
		m.checking = false
		return
	}
	now := m.now()
	oldest := now
	for w := range m.waiters {
		oldest = min(oldest, w.since)
	}
	due := max(oldest, time.Duration(m.heard.Load())) + quietAfter
	if now >= due {
		if m.probe == nil {
			ctx, cancel := context.WithCancel(context.Background())
			m.probe = &hangProbe{began: now, cancel: cancel}
			go m.runProbe(ctx, m.probe)
		}
		due = max(due, m.probe.began) + m.patienceLocked()
	}
	if now < due {
		time.AfterFunc(min(due-now, quietAfter), m.check)
		return
	}
	m.checking, m.probe.overdue = false, true
	m.asked.Store(true)
	m.hung.Store(true)
	m.breaker.down(time.Now(), time.Now(), ErrHung)
	m.set.log.Warn("backend is not responding; requests for it fail until it does", "backend", string(m.name), "service", m.svc.String())
	for w := range m.waiters {
		w.interrupted = true
		w.interrupt(ErrHung)
	}
	clear(m.waiters)
}

// runProbe connects until the service responds or no caller needs it any more. The verdict ends with the probe, so an
// old one never refuses a caller.
func (m *monitor) runProbe(ctx context.Context, p *hangProbe) {
	defer p.cancel()
	for {
		began := m.now()
		err := m.set.knock(ctx, m.name, m.svc)
		took := m.now() - began
		// A refused connection is not a hang: callers learn of it at once.
		var netErr net.Error
		silent := errors.As(err, &netErr) && netErr.Timeout() && took >= probeWait

		m.mu.Lock()
		switch {
		case m.probe != p:
		case err == nil:
			m.probe, m.greeting = nil, took
			m.hear()
		case !silent: // from hung to unreachable, which is no recovery
			m.probe = nil
			m.breaker.down(m.epoch.Add(began), time.Now(), err)
			m.hung.Store(false)
		case m.asked.Swap(false) || len(m.waiters) > 0:
			m.mu.Unlock()
			continue
		default:
			m.probe = nil
			m.hung.Store(false)
		}
		m.mu.Unlock()
		return
	}
}

// knock waits for the first byte on a new connection.
func (s *Set) knock(ctx context.Context, name mbox.Server, svc Service) error {
	ctx, cancel := context.WithTimeout(ctx, probeLife)
	defer cancel()
	return s.aside(ctx, name, svc, func(conn net.Conn) error {
		_, err := conn.Read(make([]byte, 4096)) // all of it: closing with unread data would reset the connection
		return err
	})
}
