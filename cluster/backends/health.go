package backends

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"murder/cluster/admin"
	"murder/cluster/service"
	"murder/internal/mbox"
)

const callHealth = "process-backends"

// List returns every backend that is in use or that some frontend has connected to, with each frontend's view of it.
func (r *Registry) List(ctx context.Context) (admin.BackendList, error) {
	return r.list(ctx, healthQuery{})
}

// Ping is List after the frontends have connected to each backend.
func (r *Registry) Ping(ctx context.Context) (admin.BackendList, error) {
	return r.list(ctx, healthQuery{Ping: true})
}

func (r *Registry) list(ctx context.Context, q healthQuery) (admin.BackendList, error) {
	var described []description
	var wg sync.WaitGroup
	wg.Go(func() { described, _, _ = r.describeAll(ctx, "") }) // a node of an older version has no description
	states, err := service.Survey[admin.BackendStatus](ctx, r.host, callHealth, q)
	wg.Wait()
	if err != nil {
		return admin.BackendList{}, err
	}
	list := admin.BackendList{Backends: []admin.Backend{}, Missing: states.Missing, Only: states.Only}
	v, names, services := r.host.State(), r.Names(InUse|Registered), make(map[mbox.Server][]admin.BackendStatus)
	for _, s := range states.Items {
		name := mbox.Server(s.Server)
		names, services[name] = append(names, name), append(services[name], s)
	}
	views := make(map[mbox.Server][]description)
	for _, d := range described {
		names, views[d.Server] = append(names, d.Server), append(views[d.Server], d)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		c := v.Server(name)
		b := admin.Backend{Server: string(name), Mailboxes: c.Active, Reserved: c.Reserved, Services: services[name]}
		summarize(&b, v, views[name])
		list.Backends = append(list.Backends, b)
	}
	return list, nil
}

// health returns the state of each backend service that this frontend has used.
func (r *Registry) health() []admin.BackendStatus {
	set := r.openSet()
	if set == nil {
		return nil
	}
	r.watcher.mu.Lock() // so that observations are recorded in the order in which they were made
	defer r.watcher.mu.Unlock()
	var list []admin.BackendStatus
	known := r.Names(InUse | Registered)
	for _, s := range set.States() {
		_, was := r.wasRegistered.Load(s.Server)
		if _, is := slices.BinarySearch(known, s.Server); !is && (was || r.host.State().CurrentName(s.Server) != s.Server) {
			continue // removed or renamed
		}
		b := admin.BackendStatus{Node: r.host.ID, Server: string(s.Server), Service: s.Service.String(), State: "up",
			Connections: s.Conns, Failures: s.Failures, LastError: s.LastError, LastAt: s.LastAt}
		switch {
		case r.host.State().Fenced(s.Server):
			b.State = "fenced"
		case s.Absent:
			b.State = "absent"
		case s.Down():
			b.State, b.RetryAt = "down", s.RetryAt
		case s.Shut():
			b.State, b.LastError, b.LastAt = "refused", s.Refused, s.RefusedAt
		case s.Problem.Reason != "": // the check reports it to doctor
			b.State, b.LastError, b.LastAt, b.Hint = "misconfigured", s.Problem.Reason, s.Problem.At, s.Problem.Hint
		case s.Faulty():
			b.State, b.LastError, b.LastAt, b.Hint = "unusable", s.Fault.Reason, s.Fault.At, s.Fault.Hint
		}
		list = append(list, b)
	}
	r.observe(list)
	return list
}

func (r *Registry) findings() (list []admin.Finding) {
	for _, b := range r.health() {
		f := admin.Finding{Level: admin.LevelProblem, Kind: "backend", Subject: b.Server, Since: b.Since,
			Mailboxes: r.host.State().Server(mbox.Server(b.Server)).Active}
		switch b.State {
		case "down":
			f.Detail = fmt.Sprintf("%s cannot be reached: %s", b.Service, b.LastError)
			f.Next = "on that host, check that Cyrus is running (systemctl status cyrus-imapd); murderctl backend status " + b.Server
		case "refused":
			f.Detail = fmt.Sprintf("%s refuses the frontend's login: %s", b.Service, b.LastError)
			f.Next = "check the password, and proxyservers and lmtp_admins in its imapd.conf: murderctl backend check " + b.Server
		case "unusable":
			f.Detail, f.Next = fmt.Sprintf("%s responds but cannot be used: %s", b.Service, b.LastError), b.Hint
		default:
			continue
		}
		list = append(list, f)
	}
	return list
}
