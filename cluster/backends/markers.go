package backends

import (
	"context"
	"sync"

	"murder/internal/mbox"
)

// markerLocks has one lock for each server.
type markerLocks struct {
	mu    sync.Mutex
	locks map[mbox.Server]chan struct{}
}

func (m *markerLocks) of(server mbox.Server) chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.locks == nil {
		m.locks = map[mbox.Server]chan struct{}{}
	}
	if m.locks[server] == nil {
		m.locks[server] = make(chan struct{}, 1)
	}
	return m.locks[server]
}

// WriteMarker runs write, which changes a subscription of the marker user, when this node's earlier ones on that server have ended.
//
// Cyrus can undo a change of subscriptions if two are made while a third command opens the file: it then maps the first one's
// file under the second one's inode number (lib/cyrusdb_flat.c, starttxn_or_refetch). A lost marker looks like a restore.
func (a Admin) WriteMarker(ctx context.Context, server mbox.Server, write func() error) error {
	lock := a.r.markers.of(server)
	select {
	case lock <- struct{}{}:
		defer func() { <-lock }()
		return write()
	case <-ctx.Done():
		return ctx.Err()
	}
}
