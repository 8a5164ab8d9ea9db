package backend

import (
	"errors"
	"net"
	"slices"
	"time"
)

const (
	// slowAfter is the wait for a greeting from which a service is slow.
	slowAfter = quietAfter + probeWait
	// slowLimit is as long as any client waits for a greeting.
	slowLimit = 30 * time.Second
)

// Essential reports whether a site cannot do without the service.
func (s Service) Essential() bool { return s == IMAP || s == LMTP }

// Worked reports whether the service has ever greeted this node.
func (s *State) Worked() bool { return !s.goodAt.IsZero() }

// TimedOut reports whether an error means only that a server took too long.
func TimedOut(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout() || errors.Is(err, ErrHung)
}

// delay is State.Delay.
func (m *monitor) delay() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	delay := m.greeting
	if m.probe != nil {
		delay = max(delay, m.now()-m.probe.began)
	}
	if delay < slowAfter {
		return 0
	}
	return delay
}

// excuseDelays turns a young outage of an optional service into a delay, if the service has worked before and only times
// out, and the server's IMAP or LMTP responds. Its clients are still waiting, and may yet be served.
func excuseDelays(states []State, now time.Time) {
	responds := func(s State) bool { return s.Service.Essential() && s.Worked() && s.DownSince.IsZero() }
	if !slices.ContainsFunc(states, responds) {
		return
	}

	for i := range states {
		s := &states[i]
		young := !s.DownSince.IsZero() && now.Sub(s.DownSince) < slowLimit
		if young && !s.Service.Essential() && s.Worked() && s.LastError == notResponding {
			s.DownSince, s.Delay = time.Time{}, max(s.Delay, slowAfter)
		}
	}
}
