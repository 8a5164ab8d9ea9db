package backend

import (
	"maps"
	"slices"
	"sync"
	"time"

	"murder/internal/mbox"
)

// idleFactor lengthens the interval of a Refresh while no client logs in.
const idleFactor = 60

// Refresh decides when a proxy has to query a backend for its capabilities. Clients' own connections show them too, and
// without clients they hardly matter. The zero value is ready, and safe for concurrent use.
type Refresh struct {
	mu      sync.Mutex
	learned map[mbox.Server]time.Time
	wanted  time.Time
}

// Wanted records that a client has logged in.
func (r *Refresh) Wanted() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wanted = time.Now()
}

// Learned records that a server has just shown its capabilities.
func (r *Refresh) Learned(server mbox.Server) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.learned == nil {
		r.learned = make(map[mbox.Server]time.Time)
	}
	r.learned[server] = time.Now()
}

// Due returns the servers to query now. With once, those are only the unknown ones and those that have failed since,
// because a restart may be an upgrade.
func (r *Refresh) Due(servers []mbox.Server, states func(mbox.Server) []State, every time.Duration, once bool) (due []mbox.Server) {
	r.mu.Lock()
	maps.DeleteFunc(r.learned, func(server mbox.Server, _ time.Time) bool { return !slices.Contains(servers, server) })
	learned, wanted := maps.Clone(r.learned), r.wanted
	r.mu.Unlock()

	for _, server := range servers {
		at := learned[server]
		failed := slices.ContainsFunc(states(server), func(s State) bool { return s.Service == IMAP && s.LastAt.After(at) })
		stale := time.Since(at) >= every && wanted.After(at) || time.Since(at)/idleFactor >= every
		if at.IsZero() || failed || stale && !once {
			due = append(due, server)
		}
	}
	return due
}
