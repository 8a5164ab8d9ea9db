package backend

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"murder/internal/network"
)

// resolvedFor is how long the addresses of a server are believed. To ask for them costs more than to connect.
const resolvedFor = 5 * time.Second

// addresses are those that the name of a server had a moment ago.
type addresses struct {
	mu   sync.Mutex
	host string
	list []netip.Addr
	at   time.Time
}

// of returns the addresses of a host in the order in which the resolver prefers them. The list is not to be changed.
func (a *addresses) of(ctx context.Context, on *network.Network, host string) ([]netip.Addr, error) {
	a.mu.Lock()
	list, known := a.list, a.host == host && time.Since(a.at) < resolvedFor
	a.mu.Unlock()
	if known {
		return list, nil
	}
	list, err := on.Lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.host, a.list, a.at = host, list, time.Now()
	return list, nil
}

// forget has the next caller ask again: nobody is at these addresses.
func (a *addresses) forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.at = time.Time{}
}
