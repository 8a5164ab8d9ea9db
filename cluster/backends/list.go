package backends

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends/health"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

// outagesWait keeps doctor and the console quick while a node does not respond.
const outagesWait = 1500 * time.Millisecond

// List returns every backend that is in use or registered, with each frontend's view of it.
func (r *Registry) List(ctx context.Context) (admin.BackendList, error) {
	return r.list(ctx, health.Query{}), nil
}

// Ping is List after the frontends have probed each backend, and one of them has read its disk space.
func (r *Registry) Ping(ctx context.Context) (admin.BackendList, error) {
	return r.list(ctx, health.Query{Ping: true, Routine: admin.Routine(ctx), Alone: r.host.Role == identity.Frontend && admin.OwnOnly(ctx)}), nil
}

// Outages returns one finding for each backend that some frontend cannot use.
func (r *Registry) Outages(ctx context.Context) []admin.Finding { return r.Probe(ctx).Findings() }

// Probe is a quick Ping, without settings and disk space.
func (r *Registry) Probe(ctx context.Context) admin.BackendList {
	ctx, cancel := context.WithTimeout(ctx, outagesWait)
	defer cancel()
	return r.survey(ctx, health.Query{Ping: true, NoDisks: true})
}

func (r *Registry) list(ctx context.Context, q health.Query) admin.BackendList {
	views := make(map[mbox.Server][]description)
	var wg sync.WaitGroup
	wg.Go(func() {
		described, _ := r.describeAll(ctx, "") // a node of an older version has no description
		for _, d := range described {
			views[d.Server] = append(views[d.Server], d)
		}
	})
	list := r.survey(ctx, q)
	wg.Wait()
	for name := range views {
		if at, found := slices.BinarySearchFunc(list.Backends, name, compareName); !found {
			list.Backends = slices.Insert(list.Backends, at, admin.Backend{Server: string(name)})
		}
	}
	v := r.host.State()
	inherited := r.onlyInherited(v)
	for i := range list.Backends {
		b := &list.Backends[i]
		summarize(b, v, views[mbox.Server(b.Server)])
		b.Unknown, b.Inherited = r.unknown(v, mbox.Server(b.Server)), slices.Contains(inherited, mbox.Server(b.Server))
		h := b.Health()
		b.State, b.Verdict = h.State, h.Verdict
	}
	return list
}

func compareName(b admin.Backend, name mbox.Server) int { return cmp.Compare(b.Server, string(name)) }

// survey returns the backends with what the frontends know of their health, sorted.
func (r *Registry) survey(ctx context.Context, q health.Query) admin.BackendList {
	states := service.Survey(ctx, r.host, health.CallStatus, q)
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
			Fenced: v.Fenced(name), ReplicaOf: string(v.Pair(name).Primary()), Services: services[name]})
	}
	return list
}
