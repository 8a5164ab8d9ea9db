package health

import (
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// settle is how long a recovery or a partial outage must last to become an event. The services of a backend stop and
// start one after the other, and its configuration is checked after a restart.
const settle = time.Second

// ownView returns the listed backends that this frontend has tried, with its own view only.
func (m *Monitor) ownView() (list []admin.Backend) {
	set := m.cfg.Set()
	if set == nil {
		return nil
	}
	listed := m.cfg.Listed()
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	for _, server := range set.Used() {
		if _, is := slices.BinarySearch(listed, server); is {
			list = append(list, m.observe(set, server))
		}
	}
	return list
}

// observe returns this frontend's view of a backend, and acts on the changes since the previous call. The caller holds
// m.watcher.mu, so that observations are recorded in the order in which they were made.
func (m *Monitor) observe(set *backend.Set, server mbox.Server) admin.Backend {
	v, w, all := m.host.State(), m.watcher.of(server), set.State(server)
	b := admin.Backend{Server: string(server), Mailboxes: v.Server(server).Active, Fenced: v.Fenced(server)}
	states := make(map[string]admin.BackendStatus, len(all))
	spool := m.spoolFault(set, server)
	for _, state := range all {
		s := spool.apply(statusOf(state, all, b.Fenced), all)
		w.closed = w.closed || state.Problem.Closed
		was := w.states[s.Service]
		s.Node, s.Since = m.host.ID, was.Since
		expiry := m.inspections.expiry(endpoint{server, state.Service})
		if s.CertExpires = expiry.At; expiry.Soon() {
			s.CertWarning = expiry.String()
		}
		if state.Service == backend.IMAP {
			s.Disk = w.disk.Disk
		}
		if s.State != was.State || s.Verdict != was.Verdict {
			s.Since = time.Now()
			if p := m.watcher.probes.Slots[endpoint{server, state.Service}]; p != nil {
				p.State = 0
			}
		}
		if was.State != "" && (s.State == admin.BackendDown) != (was.State == admin.BackendDown) {
			m.changed(server, state.Service)
		}
		states[s.Service], b.Services = s, append(b.Services, s)
	}
	w.states = states
	if e, ok := w.event(b); ok {
		m.host.Record(e)
	}
	return b
}

// changed follows up on a service that has failed or recovered: the others have probably done the same.
func (m *Monitor) changed(server mbox.Server, svc backend.Service) {
	m.inspections.repeat(server) // a restart loads a new certificate
	for _, other := range services {
		if p := m.watcher.probes.Slots[endpoint{server, other}]; p != nil && other != svc {
			p.Began = time.Time{}
		}
	}
	if m.watcher.roster.Load().lookout(server, svc) && !slices.Contains(m.watcher.changed, server) {
		m.watcher.changed = append(m.watcher.changed, server)
	}
}

// event returns the beginning, the change or the end of an outage, once each. A change of its cause is no event.
func (w *watched) event(b admin.Backend) (e admin.SiteEvent, ok bool) {
	h := b.Health()
	if b.Fenced { // the failover has its own events
		w.recorded, w.seen = admin.BackendFenced, admin.BackendFenced
		return e, false
	}
	if h.What != w.seen {
		w.seen, w.seenAt = h.What, time.Now()
	}
	clearCut := w.recorded == "" && (h.State == admin.BackendMisconfigured || h.Services[0].Out() && h.Services[1].Reached == 0)
	checked := (w.closed || w.recorded == "is "+admin.BackendMisconfigured) && !h.Failing() // only a check that passes ends those
	w.closed = w.closed && h.Failing()
	if w.seen == w.recorded || !clearCut && !checked && time.Since(w.seenAt) < settle {
		return e, false
	}
	w.recorded = w.seen
	e = admin.SiteEvent{At: w.seenAt, Kind: admin.EventBackend, Subject: b.Server, Text: "works again"}
	if h.Failing() {
		e.Text, e.Bad = h.What+": "+h.Cause, true
	}
	return e, h.Failing() || h.State == admin.BackendUp
}

// findings are this frontend's view of the outages. Registry.Outages replaces them wherever it can query this node.
func (m *Monitor) findings() (list []admin.Finding) {
	for _, b := range m.ownView() {
		if f, ok := b.Finding(); ok {
			f.Impact = "" // counting the users would take too long here
			list = append(list, f)
		}
	}
	return list
}
