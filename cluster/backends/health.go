package backends

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/mbox"
)

const (
	callHealth = "process-backends"
	// outagesWait keeps doctor and the console quick while a node does not respond.
	outagesWait = 1500 * time.Millisecond
	// settle is how long a recovery or a partial outage must last to become an event. The services of a backend stop and
	// start one after the other, and its configuration is checked after a restart.
	settle = time.Second
)

// healthQuery is the request of callHealth. Older nodes ignore the fields that they do not know.
type healthQuery struct {
	Ping    bool `json:"ping,omitempty"`
	NoDisks bool `json:"no_disks,omitempty"`
	Alone   bool `json:"alone,omitempty"` // no other node is queried
}

// List returns every backend that is in use or registered, with each frontend's view of it.
func (r *Registry) List(ctx context.Context) (admin.BackendList, error) {
	return r.list(ctx, healthQuery{})
}

// Ping is List after the frontends have probed each backend, and one of them has read its disk space.
func (r *Registry) Ping(ctx context.Context) (admin.BackendList, error) {
	return r.list(ctx, healthQuery{Ping: true, Alone: r.host.Role == identity.Frontend && admin.OwnOnly(ctx)})
}

// Outages returns one finding for each backend that some frontend cannot use.
func (r *Registry) Outages(ctx context.Context) (outages []admin.Finding) {
	ctx, cancel := context.WithTimeout(ctx, outagesWait)
	defer cancel()
	list, _ := r.survey(ctx, healthQuery{Ping: true, NoDisks: true}) // the nodes' own findings remain
	for _, b := range list.Backends {
		if f, ok := b.Finding(); ok {
			if list.Only != "" { // it may be this node that is cut off
				f.Detail += " (as seen from " + list.Only + " alone)"
			}
			outages = append(outages, f)
		}
	}
	return outages
}

func (r *Registry) list(ctx context.Context, q healthQuery) (admin.BackendList, error) {
	views := make(map[mbox.Server][]description)
	var wg sync.WaitGroup
	wg.Go(func() {
		described, _, _ := r.describeAll(ctx, "") // a node of an older version has no description
		for _, d := range described {
			views[d.Server] = append(views[d.Server], d)
		}
	})
	list, err := r.survey(ctx, q)
	wg.Wait()
	if err != nil {
		return list, err
	}
	for name := range views {
		if at, found := slices.BinarySearchFunc(list.Backends, name, compareName); !found {
			list.Backends = slices.Insert(list.Backends, at, admin.Backend{Server: string(name)})
		}
	}
	v := r.host.State()
	for i := range list.Backends {
		b := &list.Backends[i]
		summarize(b, v, views[mbox.Server(b.Server)])
		b.State = b.Health().State
	}
	return list, nil
}

func compareName(b admin.Backend, name mbox.Server) int { return cmp.Compare(b.Server, string(name)) }

// survey returns the backends with what the frontends know of their health, sorted.
func (r *Registry) survey(ctx context.Context, q healthQuery) (admin.BackendList, error) {
	states, err := service.Survey[admin.BackendStatus](ctx, r.host, callHealth, q)
	if err != nil {
		return admin.BackendList{}, err
	}
	list := admin.BackendList{Backends: []admin.Backend{}, Missing: states.Missing, Only: states.Only}
	v, names, services := r.host.State(), r.Names(InUse|Registered), make(map[mbox.Server][]admin.BackendStatus)
	for _, s := range states.Items {
		name := mbox.Server(s.Server)
		names, services[name] = append(names, name), append(services[name], s)
	}
	slices.Sort(names)
	users := r.census.of(v)
	for _, name := range slices.Compact(names) {
		c := v.Server(name)
		list.Backends = append(list.Backends, admin.Backend{Server: string(name), Users: users[name], Mailboxes: c.Active, Reserved: c.Reserved,
			Fenced: v.Fenced(name), Services: services[name]})
	}
	return list, nil
}

func (r *Registry) answerHealth(ctx context.Context, _ identity.Member, q healthQuery) ([]admin.BackendStatus, error) {
	var extras sync.WaitGroup
	if q.Ping && !q.NoDisks { // doctor and the console query too often for these
		extras.Go(func() { r.readDisks(ctx, q.Alone) })
		extras.Go(func() {
			limited, cancel := context.WithTimeout(ctx, inspectWait)
			defer cancel()
			r.InspectCertificates(limited, "")
		})
	}
	if q.Ping && r.openSet() != nil {
		r.ping(ctx, "")
	}
	extras.Wait()
	var list []admin.BackendStatus
	for _, b := range r.health() {
		list = append(list, b.Services...)
	}
	return list, nil
}

// health returns the listed backends that this frontend has tried, with its own view only.
func (r *Registry) health() (list []admin.Backend) {
	set := r.openSet()
	if set == nil {
		return nil
	}
	listed := r.Names(InUse | Registered)
	r.watcher.mu.Lock()
	defer r.watcher.mu.Unlock()
	for _, server := range set.Used() {
		if _, is := slices.BinarySearch(listed, server); is {
			list = append(list, r.observe(set, server))
		}
	}
	return list
}

// observe returns this frontend's view of a backend, and acts on the changes since the previous call. The caller holds
// r.watcher.mu, so that observations are recorded in the order in which they were made.
func (r *Registry) observe(set *backend.Set, server mbox.Server) admin.Backend {
	v, w, all := r.host.State(), r.watcher.of(server), set.State(server)
	b := admin.Backend{Server: string(server), Mailboxes: v.Server(server).Active, Fenced: v.Fenced(server)}
	states := make(map[string]admin.BackendStatus, len(all))
	for _, state := range all {
		s := statusOf(state, all, b.Fenced)
		w.closed = w.closed || state.Problem.Closed
		was := w.states[s.Service]
		s.Node, s.Since = r.host.ID, was.Since
		expiry := r.inspections.expiry(endpoint{server, state.Service})
		if s.CertExpires = expiry.At; expiry.Soon() {
			s.CertWarning = expiry.String()
		}
		if state.Service == backend.IMAP {
			s.Disk = w.disk.Disk
		}
		if s.State != was.State {
			s.Since = time.Now()
		}
		if was.State != "" && (s.State == admin.BackendDown) != (was.State == admin.BackendDown) {
			r.changed(w, server, state.Service)
		}
		states[s.Service], b.Services = s, append(b.Services, s)
	}
	w.states = states
	if e, ok := w.event(b); ok {
		r.host.Record(e)
	}
	return b
}

// changed follows up on a service that has failed or recovered: the others have probably done the same.
func (r *Registry) changed(w *watched, server mbox.Server, svc backend.Service) {
	r.inspections.repeat(server) // a restart loads a new certificate
	for other, p := range w.probes {
		if other != svc {
			p.last = time.Time{}
		}
	}
	if r.watcher.roster.Load().lookout(server, svc) && !slices.Contains(r.watcher.changed, server) {
		r.watcher.changed = append(r.watcher.changed, server)
	}
}

// statusOf names the state of one of a backend's services.
func statusOf(s backend.State, all []backend.State, fenced bool) admin.BackendStatus {
	b := admin.BackendStatus{Server: string(s.Server), Service: s.Service.String(), State: admin.BackendUp,
		Connections: s.Conns, Failures: s.Failures, LastError: s.LastError, LastAt: s.LastAt}
	switch {
	case fenced:
		b.State = admin.BackendFenced
	case s.Absent:
		b.State = admin.BackendAbsent
	case s.Down():
		b.State, b.RetryAt = admin.BackendDown, s.LastAt.Add(probeEvery/2)
		// What a check found before the whole backend stopped is not the cause.
		if s.Problem.At.After(s.DownSince) || slices.ContainsFunc(all, func(o backend.State) bool { return o.DownSince.IsZero() }) {
			b.Hint = s.Problem.Hint
		}
	case s.Problem.Closed:
		b.State, b.LastError, b.LastAt, b.Hint = admin.BackendDown, s.Problem.Reason, s.Problem.At, s.Problem.Hint
	case s.Shut():
		b.State, b.LastError, b.LastAt, b.Hint = admin.BackendRefused, s.Refused, s.RefusedAt, s.Problem.Hint
	case s.Problem.Reason != "":
		b.State, b.LastError, b.LastAt, b.Hint = admin.BackendMisconfigured, s.Problem.Reason, s.Problem.At, s.Problem.Hint
	case s.Faulty():
		b.State, b.LastError, b.LastAt, b.Hint = admin.BackendUnusable, s.Fault.Reason, s.Fault.At, s.Fault.Hint
	}
	return b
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
func (r *Registry) findings() (list []admin.Finding) {
	for _, b := range r.health() {
		if f, ok := b.Finding(); ok {
			f.Impact = "" // counting the users would take too long here
			list = append(list, f)
		}
	}
	return list
}
