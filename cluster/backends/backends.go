// Package backends is the one source of the list of backends. It merges what this node's configuration says with what
// the replicated state knows, feeds the frontend's backend.Set from the result, and reports each backend's health.
package backends

import (
	"context"
	"maps"
	"slices"
	"sync"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// Source is a set of reasons for which a backend is known.
type Source uint8

// The sources. The first two are this node's; the others are replicated.
const (
	Configured     Source = 1 << iota // it has settings in this frontend's configuration
	Authorized                        // a MUPDATE identity or peer rule of this node names it
	LoggedIn                          // it has logged in to MUPDATE within LoginTTL
	EverLoggedIn                      // a login is still on record, however old
	HoldsMailboxes                    // the map has mailboxes or reservations on it

	// Declared backends are expected to be there even while they hold no mailbox.
	Declared = Configured | LoggedIn
	// InUse are all backends that a frontend may have to connect to.
	InUse = Declared | HoldsMailboxes
)

// Settings say how a frontend connects to backends.
type Settings struct {
	Default backend.Settings // for a backend without an entry
	Servers map[mbox.Server]backend.Settings
}

// Registry is one node's list of backends. It is safe for concurrent use.
type Registry struct {
	host       *service.Host
	authorized []mbox.Server

	mu    sync.Mutex
	local Settings
	set   *backend.Set // nil unless this node is a frontend and has started serving
}

// New registers the backends service. authorized is the source Authorized.
func New(h *service.Host, authorized []mbox.Server) *Registry {
	r := &Registry{host: h, authorized: authorized}
	h.Register(service.Service{
		Name: "backends",
		Calls: []service.Call{service.Handle(callHealth, service.Coordinators, func(context.Context, identity.Member, service.None) ([]admin.BackendStatus, error) {
			return r.health(), nil
		})},
		Findings: r.findings,
	})
	return r
}

// Names returns the backends that are known from any of the given sources, sorted.
func (r *Registry) Names(from Source) []mbox.Server {
	var names []mbox.Server
	v := r.host.State()
	if from&Configured != 0 {
		r.mu.Lock()
		names = slices.AppendSeq(names, maps.Keys(r.local.Servers))
		r.mu.Unlock()
	}
	if from&Authorized != 0 {
		names = append(names, r.authorized...)
	}
	if from&LoggedIn != 0 {
		names = append(names, v.Backends(r.host.Now().Add(-LoginTTL).Unix())...)
	}
	if from&EverLoggedIn != 0 {
		names = append(names, v.Backends(0)...)
	}
	if from&HoldsMailboxes != 0 {
		for c := range v.Servers {
			names = append(names, c.Server)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Open creates the frontend's backend.Set. The registry supplies its settings and its lists; cfg supplies the rest.
// Call it once.
func (r *Registry) Open(local Settings, cfg backend.Config) *backend.Set {
	cfg.Default, cfg.Servers = local.Default, local.Servers
	cfg.Declared = func() []mbox.Server { return r.Names(Declared) }
	cfg.All = func() []mbox.Server { return r.Names(InUse) }
	set := backend.New(cfg)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.local, r.set = local, set
	return set
}

// Reload replaces this node's settings with those that load returns. On a node without a backend.Set it does not call
// load: a coordinator need not be able to read the frontends' secrets.
func (r *Registry) Reload(load func() (Settings, error)) error {
	set := r.openSet()
	if set == nil {
		return nil
	}
	local, err := load()
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.local = local
	set.Update(local.Default, local.Servers)
	return nil
}

func (r *Registry) openSet() *backend.Set {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.set
}
