package tlsconf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Pooled connections outlive a renewal, and standby servers get none, so only extra handshakes keep the list current.
	recheckEvery    = time.Hour
	recheckExpiring = time.Minute
	// forgetAfter drops servers and CAs that are no longer used.
	forgetAfter  = 24 * time.Hour
	maxSightings = 256
)

// Trust verifies the servers of one Use with the current content of its CA file, and records when their chains expire.
type Trust struct {
	files   atomic.Pointer[Files]
	servers sightings

	mu        sync.Mutex
	connect   func()
	connected time.Time
}

// Trust returns the Trust of a table. caFile, "" for the system's CAs, applies unless Follow names the table.
func (inv *Inventory) Trust(table, caFile string) (*Trust, error) {
	paths := Paths{CA: caFile}
	uses, _, _ := inv.snapshot()
	if i := slices.IndexFunc(uses, func(u Use) bool { return u.Table == table }); i >= 0 {
		paths = uses[i].Paths
	}
	f, err := inv.Open(paths)
	if err != nil {
		return nil, err
	}
	t := new(Trust)
	t.files.Store(f)
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.trusts[table] = cmp.Or(inv.trusts[table], t)
	return inv.trusts[table], nil
}

// Client returns the configuration for connections to a host.
func (t *Trust) Client(host string) *tls.Config {
	return Peer{
		Name: host,
		CAs:  func() *x509.CertPool { return t.files.Load().CAs() },
		Seen: func(e Expiry) { t.servers.record(host, e) },
	}.Client()
}

// Web returns the configuration for an HTTP client, which chooses its hosts itself and uses the system's CAs. A host that is
// an IP address is listed as name.
func (t *Trust) Web(name string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, VerifyConnection: func(state tls.ConnectionState) error {
		t.servers.record(cmp.Or(state.ServerName, name), ofChains(state.VerifiedChains, 0))
		return nil
	}}
}

// RecheckWith sets the function that opens a new connection to each server. It must have a timeout.
func (t *Trust) RecheckWith(connect func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.connect = connect
}

// Recheck connects to the servers that are due, and waits for the results.
func (inv *Inventory) Recheck(now time.Time) {
	_, _, trusts := inv.snapshot()
	var all sync.WaitGroup
	for _, t := range trusts {
		every := recheckEvery
		if slices.ContainsFunc(slices.Collect(maps.Values(t.servers.recent())), Expiry.Soon) {
			every = recheckExpiring
		}
		t.mu.Lock()
		if t.connect != nil && now.Sub(t.connected) >= every {
			t.connected = now
			all.Go(t.connect)
		}
		t.mu.Unlock()
	}
	all.Wait()
}

// sightings are the expiries that recent handshakes have shown, by name.
type sightings struct {
	mu   sync.Mutex
	seen map[string]sighting
}

type sighting struct {
	expiry Expiry
	when   time.Time
}

func (s *sightings) record(name string, e Expiry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen == nil {
		s.seen = make(map[string]sighting)
	}
	if delete(s.seen, name); !e.IsZero() && len(s.seen) < maxSightings {
		s.seen[name] = sighting{e, time.Now()}
	}
}

func (s *sightings) recent() map[string]Expiry {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.seen, func(_ string, seen sighting) bool { return time.Since(seen.when) > forgetAfter })
	all := make(map[string]Expiry)
	for name, seen := range s.seen {
		all[name] = seen.expiry
	}
	return all
}
