package checkup

import (
	"slices"
	"time"

	"murder/cluster/backends/health"
	"murder/internal/backend"
)

// Each login costs Cyrus several log lines and, with TLS, about 11 disk syncs (imap/tls.c, new_session_cb). Routine tests
// are therefore rare. A restart, a change of settings or a client's failure brings the next one forward.
const (
	// glanceEvery is how often a backend's lookout logs in. It leaves time to confirm a problem within a minute.
	glanceEvery = 45 * time.Second
	// watchEvery is how often all frontends together repeat the whole test of a backend that works.
	watchEvery = 10 * time.Minute
	// A backend with a problem is tested at intervals that double from retryFirst to retryMax.
	retryFirst = time.Second
	retryMax   = 30 * time.Second
	// minPause limits the tests that clients can cause.
	minPause = 3 * time.Second
)

type testKind uint8

const (
	noTest testKind = iota
	glanceTest
	wholeTest
)

// situation is what decides when a backend is tested.
type situation struct {
	turn    health.Turn
	last    watched
	states  []backend.State
	login   login
	lookout health.Lookout
	routine bool // backends that work are tested too
}

// schedule is what the background task knows about a backend between two tests.
type schedule struct {
	again time.Time // when to test out of turn, zero for never
	// next is the latest test that was due. It does not change while that runs.
	next struct {
		kind             testKind
		asSelf, announce bool
	}

	clientFailed bool // so the other frontends should hear what the test finds
	// glancePause doubles while clients keep raising suspicions, as a user does whom the backend denies.
	glancePause time.Duration

	// needsUser means that a glance cannot use the identity's own session.
	needsUser bool

	// These are of the latest tick.
	outage, failing bool
	suspect         bool
	login           login
}

// login has the settings whose change calls for a new test. Only a backend's lookout would notice it otherwise.
type login struct {
	host, tlsName, authname, password string
	tls                               backend.TLSPolicy
	verify                            backend.Verification
}

func loginOf(s backend.Settings) login {
	return login{s.Host, s.TLSName, s.Authname, s.Password, s.TLS, s.Verify}
}

// notice takes in what has changed since the previous tick.
func (p *schedule) notice(s situation, now time.Time) {
	var outage, loginFails, problem, suspect bool
	for _, st := range s.states {
		outage = outage || st.Down()
		loginFails = loginFails || st.Shut() || st.Faulty()
		problem = problem || st.Problem.Reason != ""
		suspect = suspect || st.SuspectAt.After(s.turn.Began)
	}
	failing := loginFails || problem

	switch {
	case s.login != p.login, outage != p.outage && s.lookout.Self: // a restart may have changed the configuration
		p.again = now
	case p.outage && !outage && (failing || s.last.down):
		p.again = now.Add(s.lookout.Spread)
	case loginFails && !p.failing:
		p.again = s.turn.Began.Add(minPause)
	}
	p.clientFailed = loginFails || suspect || p.clientFailed && (s.turn.Running > 0 || len(s.last.suspects) > 0)
	p.outage, p.failing, p.suspect, p.login = outage, failing, suspect, s.login
}

// due returns the test that should start now.
func (p *schedule) due(s situation, now time.Time) testKind {
	sinceWhole, sinceAny := now.Sub(s.last.at), now.Sub(s.turn.Began)
	routineEvery := s.turn.Shorten(watchEvery * time.Duration(max(s.lookout.Frontends, 1)))
	imapDown := slices.ContainsFunc(s.states, func(st backend.State) bool { return st.Service == backend.IMAP && st.Down() })

	switch {
	case s.turn.Running > 0:
		return noTest
	case !p.again.IsZero() && !p.again.After(now),
		s.last.interval <= retryMax && sinceWhole >= s.last.interval,
		p.failing && sinceWhole >= retryMax,
		s.routine && sinceWhole >= routineEvery:
		return wholeTest
	case !s.last.glance, imapDown:
		return noTest
	case p.suspect && !p.failing && sinceAny >= p.glancePause,
		s.routine && s.lookout.Self && sinceAny >= glanceEvery:
		return glanceTest
	}
	return noTest
}

// asSelf reports whether a glance need not act as a user: no user was refused, and the ManageSieve login tests that right.
func (p *schedule) asSelf(s situation) bool {
	return !p.needsUser && !p.suspect && slices.Contains(s.optional(), backend.Sieve)
}

func (p *schedule) start(test testKind, s situation, now time.Time) {
	p.next.kind, p.next.asSelf, p.next.announce = test, p.asSelf(s), s.lookout.Self || p.clientFailed
	if test == wholeTest && !p.again.IsZero() { // the configuration may have changed
		p.again, p.needsUser = time.Time{}, false
	}
	if !p.suspect || now.Sub(s.turn.Began) >= glanceEvery {
		p.glancePause = 0
	}
	if p.suspect {
		p.glancePause = min(max(2*p.glancePause, minPause), retryMax)
	}
}
