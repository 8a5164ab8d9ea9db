package backend

import (
	"context"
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
	// lateAfter is how long a caller waits before the server's spool is tested.
	lateAfter = 3 * time.Second
	// probeWait is how long the probe's greeting may take. A server that is known to greet slowly gets twice its usual time.
	probeWait = 1500 * time.Millisecond
	// lmtpGrace replaces probeWait for LMTP while the server's IMAP responds. After a reload, a busy server has to restart
	// every process (Cyrus: master/master.c, reread_conf), and mail should wait for that.
	lmtpGrace = 5 * time.Second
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

	srv     *server
	breaker *breaker
	slot    chan struct{} // held by the one probe that waits for a greeting

	heard atomic.Int64 // when the last byte arrived
	hung  atomic.Bool
	asked atomic.Bool // a caller was refused during the current probe

	mu       sync.Mutex
	waiters  map[*waiter]struct{}
	checking bool          // a call of check is scheduled
	probe    *probe        // nil if none runs
	greeting time.Duration // how long the latest greeting took
	misses   int           // probes in a row that were never greeted
}

type waiter struct {
	since       time.Duration
	interrupt   func(cause error) // must not block
	interrupted bool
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
	m.greeting, m.misses = min(after, slowLimit), 0

	// The listen queue is served in order, so a probe that a much later connection has overtaken is stuck in one process.
	if m.probe != nil && m.now()-after > m.probe.began+slowAfter && m.svc != HTTP { // which has no greeting
		m.dropProbeLocked()
	}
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
	if now-oldest >= lateAfter { // hung storage leaves the greeting intact
		m.srv.spool.add("", "")
	}
	silentSince := max(oldest, time.Duration(m.heard.Load()))
	due := silentSince + quietAfter
	if m.greeting >= slowAfter { // a probe would only lengthen the queue
		due += m.greeting
	}
	if now >= due {
		p := m.probeLocked()
		due = max(due, p.began) + m.hangLimitLocked(silentSince)
	}
	if now < due {
		time.AfterFunc(min(due-now, quietAfter), m.check)
		return
	}
	m.checking = false
	m.asked.Store(true)
	m.hung.Store(true)
	m.breaker.down(time.Now(), time.Now(), ErrHung)
	m.set.log.Warn("backend is not responding; requests for it fail until it does", "backend", string(m.name), "service", m.svc.String(),
		"hint", "check its load, its disks and maxchild")
	for w := range m.waiters {
		w.interrupted = true
		w.interrupt(ErrHung)
	}
	clear(m.waiters)
}

// hangLimitLocked is how long a probe may wait before callers are refused. The service has been silent since the given time.
func (m *monitor) hangLimitLocked(silentSince time.Duration) time.Duration {
	limit := m.patienceLocked()
	switch {
	case (m.svc == POP3 || m.svc == Sieve) && m.heard.Load() > 0: // their sessions use one backend, so waiting delays nothing else
		return max(limit, slowLimit)
	case m.svc == LMTP && m.srv.monitors[IMAP].heardSince(m.epoch.Add(silentSince+LastChance)):
		return max(limit, lmtpGrace)
	}
	return limit
}
