package health

import (
	"context"
	"slices"
	"sync"
	"time"

	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/internal/tlsconf"
)

const (
	// inspectEvery is long, because a handshake costs Cyrus disk syncs, and the warning comes 14 days ahead.
	inspectEvery = time.Hour
	// After a failure, and while a certificate is about to expire, the interval grows from inspectSoon up to inspectStep
	// for each frontend. A restart of the backend shows a renewal at once.
	inspectSoon = 10 * time.Second
	inspectStep = 2 * time.Minute
	// inspectWait is how long murderctl backend status --ping waits for the handshakes.
	inspectWait = service.CallTimeout / 2
)

// endpoint is a service of a backend. Each may have its own certificate (imapd.conf(5): options take a service's name as a
// prefix).
type endpoint struct {
	server  mbox.Server
	service backend.Service
}

// inspections has when the certificates of the backends expire.
type inspections struct {
	mu sync.Mutex
	Probe[endpoint, inspectionFacts, inspection]
}

type inspection struct {
	expiry   tlsconf.Expiry
	began    time.Time // of the handshake that found expiry
	revision uint64    // of the backend's record
	troubled time.Time // since when inspections have failed or warned
	retry    time.Time // when to inspect again because of that
}

// inspectionFacts decide when and how a certificate is inspected.
type inspectionFacts struct {
	frontend bool // otherwise this node connects only as the administrator
	revision uint64
	off      bool // see StopRoutineProbes
}

func (m *Monitor) registerInspections() {
	m.inspections.Probe = Probe[endpoint, inspectionFacts, inspection]{Every: watchEvery, Jitter: 0.25, Lock: &m.inspections.mu,
		Targets: m.endpoints, Due: inspectionDue, Run: m.inspect, spread: true, overlap: true}
	m.inspections.Register(m)
}

// Certificates returns the first expiry among the services of each backend that this node connects to. It does not block.
func (m *Monitor) Certificates() map[mbox.Server]tlsconf.Expiry {
	m.inspections.mu.Lock()
	defer m.inspections.mu.Unlock()
	first := make(map[mbox.Server]tlsconf.Expiry)
	for at, i := range m.inspections.Slots {
		if e, seen := first[at.server]; !i.State.expiry.IsZero() && (!seen || i.State.expiry.At.Before(e.At)) {
			first[at.server] = i.State.expiry
		}
	}
	return first
}

// InspectCertificates updates Certificates for one backend, or for all if server is "".
func (m *Monitor) InspectCertificates(ctx context.Context, server mbox.Server) {
	m.inspections.round(true, func(at endpoint, _ inspectionFacts, s *Slot[inspection]) bool {
		return (server == "" || at.server == server) && s.Running < 2 // one that is under way may have begun before a renewal
	}).await(ctx)
}

func inspectionDue(_ endpoint, f inspectionFacts, s *Slot[inspection]) bool {
	i := s.State
	switch {
	case s.Running > 0:
		return false
	case s.Began.IsZero(), i.revision != f.revision:
		return true
	case f.off && !i.began.IsZero() && !i.expiry.Soon():
		return false
	}
	return time.Since(s.Began) > s.Shorten(inspectEvery) || !i.retry.IsZero() && time.Now().After(i.retry)
}

// endpoints returns what this node connects to.
func (m *Monitor) endpoints() map[endpoint]inspectionFacts {
	all, listed := make(map[endpoint]inspectionFacts), m.unfenced(m.cfg.Listed())
	v, administered, set, off := m.host.State(), m.cfg.Administered(), m.cfg.Set(), m.probesOff.Load()
	for _, server := range listed {
		b, _ := v.Backend(server)
		if slices.Contains(administered, server) {
			all[endpoint{server, backend.IMAP}] = inspectionFacts{false, b.Index, off}
		}
		if set == nil {
			continue
		}
		for _, s := range set.State(server) {
			if !s.Absent {
				all[endpoint{server, s.Service}] = inspectionFacts{true, b.Index, off}
			}
		}
	}
	return all
}

func (m *Monitor) inspect(ctx context.Context, at endpoint, f inspectionFacts, s *Slot[inspection]) {
	var expiry tlsconf.Expiry
	var err error
	var settings backend.Settings
	began := time.Now()
	if f.frontend {
		settings = m.cfg.Set().Settings(at.server)
	} else {
		settings, err = m.cfg.AdminSettings(at.server)
	}
	if err == nil {
		set, _, _ := m.targets()
		expiry, err = settings.Expiry(set.Probing(ctx), at.server, at.service)
	}
	m.inspections.mu.Lock()
	defer m.inspections.mu.Unlock()
	i := &s.State
	i.revision = f.revision
	if err == nil && began.After(i.began) {
		i.expiry, i.began = expiry, began
	}
	if err == nil && !i.expiry.Soon() {
		i.troubled, i.retry = time.Time{}, time.Time{}
		return
	}

	if i.troubled.IsZero() {
		i.troubled = began
	}
	frontends := max(m.watcher.roster.Load().frontends, 1)
	i.retry = time.Now().Add(min(max(inspectSoon, time.Since(i.troubled)/4), time.Duration(frontends)*inspectStep))
}

// repeat makes the inspections of a backend due, or of all if server is "".
func (s *inspections) repeat(server mbox.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, i := range s.Slots {
		if server == "" || at.server == server {
			i.Began = time.Time{}
		}
	}
}

func (s *inspections) expiry(at endpoint) tlsconf.Expiry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.Slots[at]; i != nil {
		return i.State.expiry
	}
	return tlsconf.Expiry{}
}
