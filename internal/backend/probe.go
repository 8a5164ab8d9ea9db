package backend

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"murder/internal/mbox"
)

// A connection that we abandon stays in Cyrus's listen queue, and still costs a process when its turn comes (master/service.c,
// main). Probes that give up and try again would therefore choke a slow service. So a service has one probe at a time,
// which all callers share, and which keeps waiting after they have left.

// probeLives are how long successive probes wait for a greeting. They do end, because only one process may be stuck.
var probeLives = [...]time.Duration{LoginLimit, slowLimit, time.Minute}

// probeKeepAlive ends a waiting probe whose server has lost power or was cut off, so that a new one sees it return.
var probeKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 3}

// probe is the wait for one greeting. The monitor's lock guards it.
type probe struct {
	began   time.Duration
	cancel  context.CancelFunc
	greeted chan struct{}
	done    chan struct{}
	// target is set once Set.Probe wants a whole dialogue. The detection of hangs needs only the first byte.
	target probeTarget
}

type probeTarget struct {
	host string
	port int
	tls  TLSPolicy
}

// Probe tests a service with a dialogue that needs no login, and records the result: a failure begins an outage, and a
// success ends it and closes the breaker. It returns within 3 s, unless the service is known to greet slowly; a later
// greeting is still recorded. A service that does not greet while its other connections work has no outage.
func (s *Set) Probe(ctx context.Context, name mbox.Server, svc Service) {
	terms, srv := s.use(name)
	if terms.Fenced {
		return
	}

	m, began := &srv.monitors[svc], time.Now()
	p, missed := m.joinProbe(probeTarget{terms.Host, terms.Port(svc), terms.TLS})
	if missed { // one silent connection is no reason to refuse clients, but a second one is
		w := m.add(func(error) {})
		defer m.remove(w)
	}
	stop := srv.makeRoom(svc, p.greeted)
	defer stop()

	limit := quietAfter + m.patience()
	if missed {
		limit += LastChance // the monitor decides first
	}
	select {
	case <-p.done:
	case <-ctx.Done():
	case <-time.After(limit):
		m.probeFailed(began, ErrHung)
	}
}

// joinProbe returns the waiting probe or a new one, and whether the one before was never greeted.
func (m *monitor) joinProbe(target probeTarget) (p *probe, missed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.probe != nil && m.probe.target != (probeTarget{}) && m.probe.target != target { // the settings have changed
		m.dropProbeLocked()
		m.misses = 0
	}
	p = m.probeLocked()
	p.target = target
	return p, m.misses > 0
}

// probeLocked starts a probe unless one is waiting.
func (m *monitor) probeLocked() *probe {
	if m.probe == nil {
		ctx, cancel := context.WithCancel(context.Background())
		m.probe = &probe{began: m.now(), cancel: cancel, greeted: make(chan struct{}), done: make(chan struct{})}
		go m.runProbe(ctx, m.probe)
	}
	return m.probe
}

// dropProbeLocked ends the probe. Callers are admitted again, because nothing else would notice a recovery.
func (m *monitor) dropProbeLocked() {
	m.probe.cancel()
	m.probe = nil
	m.hung.Store(false)
}

// runProbe connects until the service responds or no caller needs it any more.
func (m *monitor) runProbe(ctx context.Context, p *probe) {
	defer close(p.done)
	defer p.cancel()

	for again := true; again; {
		began := time.Now()
		err := m.tryProbe(ctx, p)
		if err == nil || ctx.Err() != nil {
			return
		}
		m.probeFailed(began, err)
		again = m.retryProbe(p, TimedOut(err) && time.Since(began) >= probeWait)
	}
}

// tryProbe opens one connection, and records a success.
func (m *monitor) tryProbe(ctx context.Context, p *probe) error {
	select {
	case m.slot <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	release := sync.OnceFunc(func() { <-m.slot })
	defer release()

	ctx, cancel := context.WithTimeout(ctx, m.probeLife())
	defer cancel()
	began := time.Now()
	return m.set.aside(ctx, m.name, m.svc, func(conn net.Conn) error {
		in := bufio.NewReader(io.LimitReader(conn, maxProbeBytes))
		if _, err := in.Peek(1); err != nil { // it reads all that has arrived: closing with unread data would reset the connection
			return err
		}
		release()

		wholeDialogue := m.probeGreeted(p, time.Since(began))
		if !wholeDialogue {
			return nil
		}
		conn.SetDeadline(time.Now().Add(quietAfter + m.patience()))
		if err := goodbyes[m.svc].run(conn, in); err != nil {
			return err
		}
		m.breaker.probed(time.Now())
		return nil
	})
}

func (m *monitor) probeLife() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return max(probeLives[min(m.misses, len(probeLives)-1)], m.patienceLocked())
}

// probeGreeted ends a probe's wait.
func (m *monitor) probeGreeted(p *probe, after time.Duration) (wholeDialogue bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.hear()
	close(p.greeted)
	m.greeting, m.misses = min(after, slowLimit), 0
	if m.probe == p {
		m.probe = nil
	}
	return p.target != probeTarget{}
}

func (m *monitor) probeFailed(began time.Time, err error) {
	switch {
	case errors.Is(err, ErrLoop):
		m.set.looped(m.srv, m.svc, err)
	case !TimedOut(err) || !m.heardSince(began):
		m.breaker.down(began, time.Now(), err)
	}
}

// retryProbe ends a probe that has failed, unless the service was silent and callers still want it. A refused connection
// is not a hang: callers learn of it at once.
func (m *monitor) retryProbe(p *probe, silent bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.probe != p {
		return false
	}

	asked := m.asked.Swap(false)
	if silent {
		m.misses++
	} else {
		m.misses = 0
	}
	if silent && (asked || len(m.waiters) > 0) {
		return true
	}
	m.dropProbeLocked()
	return false
}

// patience is how long a greeting may take.
func (m *monitor) patience() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.patienceLocked()
}

func (m *monitor) patienceLocked() time.Duration { return max(probeWait, 2*m.greeting) }

func (m *monitor) heardSince(t time.Time) bool { return time.Duration(m.heard.Load()) > t.Sub(m.epoch) }

// probed records a successful probe.
func (b *breaker) probed(now time.Time) {
	b.ok(now)
	b.worked(now)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used, b.triedAt = true, now
}

// aside runs a dialogue on a connection that bypasses the breaker and the connection limits. For HTTP, which has no
// greeting, it first sends a request.
func (s *Set) aside(ctx context.Context, name mbox.Server, svc Service, talk func(net.Conn) error) error {
	terms, srv := s.use(name)
	if terms.Unknown { // the failed probe is what doctor and the alerts report
		return ErrUnknown
	}
	c := &Conn{set: s, terms: terms, srv: srv, svc: svc, prober: &srv.monitors[svc]}
	err := c.open(ctx)
	if c.raw == nil {
		return err
	}
	defer func() { _ = c.disconnect() }() // the dialogue has decided the result
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = c.raw.SetDeadline(time.Unix(1, 0)) })() // fails only if it is closed
	if svc == HTTP {
		if _, err := io.WriteString(c.Conn, "OPTIONS * HTTP/1.1\r\nHost: "+terms.Host+"\r\nConnection: close\r\n\r\n"); err != nil {
			return err
		}
	}
	return talk(c.Conn)
}
