package health

import (
	"context"
	"maps"
	"math/rand/v2"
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
	of map[endpoint]*inspection
}

type inspection struct {
	expiry   tlsconf.Expiry
	began    time.Time // of the handshake that found expiry
	due      time.Time
	revision uint64 // of the backend's record
	running  int
	troubled time.Time // since when inspections have failed or warned
}

// Certificates returns the first expiry among the services of each backend that this node connects to. It does not block.
func (m *Monitor) Certificates() map[mbox.Server]tlsconf.Expiry {
	m.inspections.mu.Lock()
	defer m.inspections.mu.Unlock()
	first := make(map[mbox.Server]tlsconf.Expiry)
	for at, i := range m.inspections.of {
		if e, seen := first[at.server]; !i.expiry.IsZero() && (!seen || i.expiry.At.Before(e.At)) {
			first[at.server] = i.expiry
		}
	}
	return first
}

// InspectCertificates updates Certificates for one backend, or for all if server is "".
func (m *Monitor) InspectCertificates(ctx context.Context, server mbox.Server) {
	for _, done := range m.startInspections(func(at endpoint, _ *inspection) bool { return server == "" || at.server == server }) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

func (m *Monitor) inspectDue() {
	v, off := m.host.State(), m.probesOff.Load()
	m.startInspections(func(at endpoint, i *inspection) bool {
		b, _ := v.Backend(at.server)
		routine := !i.due.IsZero() && !i.began.IsZero() && !i.expiry.Soon()
		due := time.Now().After(i.due) && !(off && routine)
		return i.running == 0 && (due || i.revision != b.Index)
	})
}

// endpoints returns what this node connects to: true as a frontend, false only as the administrator.
func (m *Monitor) endpoints() map[endpoint]bool {
	all, listed := make(map[endpoint]bool), m.unfenced(m.cfg.Listed())
	for _, server := range m.cfg.Administered() {
		if slices.Contains(listed, server) {
			all[endpoint{server, backend.IMAP}] = false
		}
	}
	if set := m.cfg.Set(); set != nil {
		for _, server := range listed {
			for _, s := range set.State(server) {
				if !s.Absent {
					all[endpoint{server, s.Service}] = true
				}
			}
		}
	}
	return all
}

// startInspections forgets the backends that are gone, and returns a channel for each inspection that is closed when it ends.
func (m *Monitor) startInspections(wanted func(endpoint, *inspection) bool) (running []chan struct{}) {
	all, s := m.endpoints(), &m.inspections
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.of, func(at endpoint, _ *inspection) bool { _, used := all[at]; return !used })
	for at, frontend := range all {
		if s.of[at] == nil {
			s.of[at] = new(inspection)
		}
		i := s.of[at]
		if i.running > 1 || !wanted(at, i) { // one that is under way may have begun before a renewal
			continue
		}
		b, _ := m.host.State().Backend(at.server)
		done := make(chan struct{})
		i.running, i.revision, i.due, running = i.running+1, b.Index, time.Now().Add(inspectEvery-rand.N(inspectEvery/4)), append(running, done)
		m.host.Go(func(ctx context.Context) {
			defer close(done)
			select {
			case <-time.After(m.watcher.roster.Load().spread()): // all frontends may be doing this now
				m.inspect(ctx, at, frontend, i)
			case <-ctx.Done():
			}
		})
	}
	return running
}

func (m *Monitor) inspect(ctx context.Context, at endpoint, frontend bool, i *inspection) {
	var expiry tlsconf.Expiry
	var err error
	var settings backend.Settings
	began := time.Now()
	if frontend {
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
	if i.running--; err == nil && began.After(i.began) {
		i.expiry, i.began = expiry, began
	}
	if err == nil && !i.expiry.Soon() {
		i.troubled = time.Time{}
		return
	}

	if i.troubled.IsZero() {
		i.troubled = began
	}
	frontends := max(m.watcher.roster.Load().frontends, 1)
	soon := time.Now().Add(min(max(inspectSoon, time.Since(i.troubled)/4), time.Duration(frontends)*inspectStep))
	if soon.Before(i.due) {
		i.due = soon
	}
}

// repeat makes the inspections of a backend due, or of all if server is "".
func (s *inspections) repeat(server mbox.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, i := range s.of {
		if server == "" || at.server == server {
			i.due = time.Time{}
		}
	}
}

func (s *inspections) expiry(at endpoint) tlsconf.Expiry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.of[at]; i != nil {
		return i.expiry
	}
	return tlsconf.Expiry{}
}
