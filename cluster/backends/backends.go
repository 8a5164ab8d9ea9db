// Package backends is the one source of the list of backends. It merges what this node's configuration says with what
// the replicated state knows, feeds the frontend's backend.Set from the result, and lists the backends with their health.
// It also has the rules by which operators change the replicated registry.
package backends

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"murder/cluster/admin"
	"murder/cluster/backends/health"
	"murder/cluster/service"
	"murder/fsm"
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
	Registered                        // it has a record in the registry
	Admitted                          // it is registered, and no longer pending

	// Declared backends are expected to be there even while they hold no mailbox.
	Declared = Configured | LoggedIn | Admitted
	// InUse are all backends that a frontend may have to connect to, and the unknown servers, which it refuses.
	InUse = Declared | HoldsMailboxes
)

// Registry is one node's list of backends. It is safe for concurrent use.
type Registry struct {
	// Health is what this node knows about how the backends work.
	Health *health.Monitor
	Disks  *Disks
	// CheckRestored, if it is set while the node is being opened, is the test of Admin.Verified.
	CheckRestored func(context.Context, mbox.Server) error
	// Replicate, likewise, is the wait of Admin.Replicate.
	Replicate func(context.Context, mbox.Server, []mbox.Stored) error

	host      *service.Host
	migrating func(*fsm.View) bool
	local     atomic.Pointer[Settings]
	admin     atomic.Pointer[AdminSettings]

	census  census
	markers markerLocks

	mu          sync.Mutex
	authorized  []mbox.Server
	logins      map[string][]mbox.Server // the file's MUPDATE identities; replaced, never changed
	set         *backend.Set             // nil unless this node is a frontend and has started serving
	mover       string
	probeErrors map[mbox.Server]string
	tooOld      map[mbox.Server]bool
}

// New registers the backends service. authorized is the source Authorized. migrating reports whether an old MUPDATE
// master still takes part.
func New(h *service.Host, authorized []mbox.Server, migrating func(*fsm.View) bool) *Registry {
	r := &Registry{host: h, authorized: authorized, migrating: migrating, probeErrors: map[mbox.Server]string{}, tooOld: map[mbox.Server]bool{}}
	r.local.Store(&Settings{})
	r.admin.Store(&AdminSettings{})
	h.Register(service.Service{
		Name: "backends",
		Calls: []service.Call{
			callKnock.Handle(r.knock),
			callLeavePlan.Handle(r.serveLeavePlan),
			callDescribe.Handle(r.describe),
			callProbe.Handle(r.probe),
			callCertificate.Handle(r.fetchForCoordinator),
		},
		Lead:     r.admitPending,
		Run:      r.announceConfigured,
		Findings: func() []admin.Finding { return append(r.inheritedFindings(), r.renewalFindings()...) },
	})
	r.Health, r.Disks = health.New(h, r.healthConfig()), newDisks(h)
	h.Register(service.Service{Name: "fence", Run: r.disconnectFenced, Lead: r.recordPairs})
	return r
}

func (r *Registry) healthConfig() health.Config {
	admin := r.Admin(ReachInService)
	return health.Config{
		Set:           r.openSet,
		Services:      func() []backend.Service { return r.local.Load().Services },
		InUse:         func() []mbox.Server { return r.Names(InUse) },
		Listed:        func() []mbox.Server { return r.Names(InUse | Registered) },
		AdminSettings: admin.Settings,
		DialAdmin:     r.Admin(ReachFenced).Dial, // a failover repeats the test after its fence
		Administered: func() []mbox.Server {
			if admin.Authname() == "" {
				return nil
			}
			return admin.Named()
		},
	}
}

// Names returns the backends that are known from any of the given sources, sorted.
func (r *Registry) Names(from Source) []mbox.Server {
	var names []mbox.Server
	v := r.host.State()
	if from&Configured != 0 {
		names = slices.AppendSeq(names, maps.Keys(r.local.Load().Servers))
	}
	if from&Authorized != 0 {
		r.mu.Lock()
		names = append(names, r.authorized...)
		r.mu.Unlock()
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
	for b := range v.RegisteredBackends {
		if from&Registered != 0 || from&Admitted != 0 && !b.Pending {
			names = append(names, b.Name)
		}
	}
	for i, name := range names {
		names[i] = v.CurrentName(name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Open creates the frontend's backend.Set. The registry supplies its settings and its lists; cfg supplies the rest.
// Call it once.
func (r *Registry) Open(local Settings, cfg backend.Config) *backend.Set {
	r.local.Store(&local)
	cfg.Lookup = r.lookup
	cfg.Declared = func() []mbox.Server { return r.unfenced(Declared) }
	cfg.All = func() []mbox.Server { return r.unfenced(InUse) }
	set := backend.New(cfg)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.set = set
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
	r.local.Store(&local)
	set.Update(local.Default, local.Servers)
	r.Health.Reloaded()
	return nil
}

// SetLogins replaces what this node's configuration says about MUPDATE: the servers to which each identity is bound, and
// the source Authorized. mover is its administrator at the backends, "" for none.
func (r *Registry) SetLogins(logins map[string][]mbox.Server, authorized []mbox.Server, mover string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logins, r.authorized, r.mover = logins, authorized, mover
}

func (r *Registry) fileLogins() map[string][]mbox.Server {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logins
}

// inFile reports whether this node's configuration has a MUPDATE identity.
func (r *Registry) inFile(authname string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(r.fileLogins())), func(name string) bool { return strings.EqualFold(name, authname) })
}

func (r *Registry) openSet() *backend.Set {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.set
}
