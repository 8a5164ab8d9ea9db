package backend

import (
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// breakAfter is how many failures in a row it takes. One could be a server that restarts; each more is another
	// caller who waits for nothing, and one too few costs breakSlow at most.
	breakAfter = 3
	// The breaker stays open for breakFast after a failure that cost the caller no time, such as a refused connection, so
	// that a server that has restarted is used again at once. A successful Probe cuts breakSlow short.
	breakFast  = time.Second
	breakSlow  = 5 * time.Second
	alarmEvery = time.Minute
)

// breaker keeps callers from waiting for a server that does not answer. Closed, it lets everybody
// through; open, nobody; when its time is over, one caller goes and finds out for all.
type breaker struct {
	mu       sync.Mutex
	used     bool
	triedAt  time.Time // when somebody last wanted to connect
	goodAt   time.Time // when somebody last heard from it on a new connection
	failures int       // in a row
	retryAt  time.Time // zero while closed
	probing  bool
	conns    int
	lastErr  string
	lastAt   time.Time
	alarmed  time.Time

	downSince time.Time // see State.DownSince
	workedAt  time.Time // when a dialogue last succeeded

	refusal   string // of our identity
	refusedAt time.Time

	fault, problem Fault
	suspectAt      time.Time
	faultLogged    time.Time
	droppingSince  time.Time // the first of the logins in a row that the server has dropped
}

// admit reports whether a caller may go; probe is true for the one who goes on behalf of all and
// must say how it ended.
func (b *breaker) admit(now time.Time) (probe bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used, b.triedAt = true, now
	if err := b.refusesLocked(now); err != nil {
		return false, err
	}
	b.probing = !b.retryAt.IsZero()
	return b.probing, nil
}

// refuses tells who would not be admitted why.
func (b *breaker) refuses(now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.refusesLocked(now)
}

func (b *breaker) refusesLocked(now time.Time) error {
	if b.probing || now.Before(b.retryAt) {
		return &recentError{b.lastErr}
	}
	return nil
}

// open reports whether nobody would be admitted for a while.
func (b *breaker) open(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.probing && now.Before(b.retryAt)
}

// ok closes the breaker.
func (b *breaker) ok(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.goodAt = now
	b.failures, b.retryAt, b.probing = 0, time.Time{}, false
}

// worked ends an outage after a successful dialogue. The first byte is not enough: it may begin a BYE.
func (b *breaker) worked(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.downSince.IsZero() {
		b.fault, b.droppingSince = Fault{}, time.Time{} // the outage has caused those failures
	}
	b.workedAt, b.downSince = now, time.Time{}
}

// down begins or continues an outage, unless a dialogue has succeeded since the failed attempt began. Callers are still
// admitted.
func (b *breaker) down(began, now time.Time, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.workedAt.After(began) {
		b.downLocked(now, err)
	}
}

func (b *breaker) downLocked(now time.Time, err error) {
	b.used, b.triedAt, b.lastErr, b.lastAt = true, now, Cause(err), now
	if b.downSince.IsZero() {
		b.downSince = now
	}
}

// failed counts the failure of somebody who began at a time. One for which he had to wait opens the breaker at once:
// nobody else need wait as long. Those of callers who had left before the breaker opened change nothing, and a server
// that has greeted others meanwhile is slow, not down.
func (b *breaker) failed(began, now time.Time, probe bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.goodAt.After(began) {
		b.lastErr, b.lastAt = Cause(err), now
		return // a probe too: who was greeted has closed the breaker
	}
	b.downLocked(now, err)
	b.failures++
	delay := breakFast
	// A server that shuts down resets the connections that have waited in its queue, and may be back in a moment.
	if now.Sub(began) >= dialEach && !dropped(err) {
		b.failures, delay = max(b.failures, breakAfter), breakSlow
	}
	if !probe && (b.failures < breakAfter || !b.retryAt.IsZero()) {
		return
	}
	b.probing = false
	b.retryAt = now.Add(time.Duration(float64(delay) * (0.8 + 0.4*rand.Float64())))
}

// expire lets the next caller try an open breaker at once.
func (b *breaker) expire(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Before(b.retryAt) {
		b.retryAt = now
	}
}

// undecided ends a probe that found out nothing; the next caller may try at once.
func (b *breaker) undecided() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probing = false
}

func (b *breaker) count(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns += n
}

// refused notes that the server did not take our identity, and reports whether it is time to alarm
// again.
func (b *breaker) refused(now time.Time, err error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used, b.refusal, b.refusedAt = true, err.Error(), now
	if now.Sub(b.alarmed) < alarmEvery {
		return false
	}
	b.alarmed = now
	return true
}

// status returns an empty Breaker for one that was never used.
func (b *breaker) status() State {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.used {
		return State{}
	}
	st := State{Breaker: "closed", Failures: b.failures, RetryAt: b.retryAt, Conns: b.conns, LastError: b.lastErr, LastAt: b.lastAt, triedAt: b.triedAt, goodAt: b.goodAt,
		Refused: b.refusal, RefusedAt: b.refusedAt, Fault: b.fault, Problem: b.problem, DownSince: b.downSince, SuspectAt: b.suspectAt}
	switch {
	case b.probing:
		st.Breaker = "half-open"
	case !b.retryAt.IsZero():
		st.Breaker = "open"
	}
	return st
}
