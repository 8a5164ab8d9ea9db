package restored

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"murder/cluster/pairs/relay"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

const (
	commandLimit = 5 * time.Second
	// refusedPause keeps failed logins from filling the backend's log.
	refusedPause = time.Minute
)

// guard is what a coordinator knows about one backend.
type guard struct {
	*Service
	server    mbox.Server
	refusedAt atomic.Int64 // Unix seconds of the last refusal of the login
	found     atomic.Int64 // the last counter that was too low

	turn     chan struct{} // a lock that is held during commands
	client   *cyrusadmin.Client
	endpoint fsm.Endpoint // of client
	began    time.Time    // the last reading
	markers  []mbox.Name
	err      error

	// For the leader.
	due, busy atomic.Bool
	raised    atomic.Int64           // a counter that the backend has stored, and Raft has not
	problem   atomic.Pointer[string] // why users are kept away
}

func (s *Service) guard(server mbox.Server) *guard {
	g, _ := s.guards.LoadOrStore(server, &guard{Service: s, server: server, turn: make(chan struct{}, 1)})
	return g.(*guard)
}

// compare returns backend.ErrRestored, or else raises the counter on request. Callers share a reading that begins after them.
func (g *guard) compare(ctx context.Context, want int64, raise bool) error {
	want = max(want, g.host.State().RestoreCounter(g.server)) // first, because the counter may rise in between
	called := time.Now()
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}

	if raise || !g.began.After(called) || errors.Is(g.err, context.Canceled) {
		g.began = time.Now()
		g.markers, g.err = g.read(ctx)
	}
	switch {
	case g.err != nil:
		return g.err
	case relay.LatestStamp(g.markers...).Counter < want:
		g.found.Store(relay.LatestStamp(g.markers...).Counter)
		return backend.ErrRestored
	case raise:
		return g.raise(ctx, g.client, g.markers)
	}
	return nil
}

// read replaces the connection if that has ended.
func (g *guard) read(ctx context.Context) (markers []mbox.Name, err error) {
	endpoint := g.host.State().Endpoint(g.server)
	if g.client != nil && g.endpoint == endpoint {
		if markers, err = readMarkers(ctx, g.client); err == nil {
			return markers, nil
		}
	}
	if g.client != nil {
		g.client.Close()
	}

	g.client, g.endpoint = nil, endpoint
	if time.Since(time.Unix(g.refusedAt.Load(), 0)) < refusedPause {
		return nil, errNoVerdict
	}
	g.client, err = g.admin.Dial(ctx, g.server)
	if errors.Is(err, imapclient.ErrCredentials) || errors.Is(err, cyrusadmin.ErrNotAdmin) {
		g.refusedAt.Store(time.Now().Unix())
	}
	if err != nil {
		return nil, err
	}

	markers, err = readMarkers(ctx, g.client)
	if err == nil {
		g.due.Store(true) // it may have been stopped for a backup or a restore
	}
	return markers, err
}

func readMarkers(ctx context.Context, c *cyrusadmin.Client) ([]mbox.Name, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	return c.Subscriptions(ctx, relay.MarkerUser)
}

// raise replaces the stamps that were read on the same connection, so no restore can have come between. Cyrus renames the new
// file without syncing its directory (lib/cyrusdb_flat.c, mystore). The sync of the removal that follows makes that durable.
func (g *guard) raise(ctx context.Context, c *cyrusadmin.Client, markers []mbox.Name) error {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()

	v := g.host.State()
	highest := max(relay.LatestStamp(markers...).Counter, v.RestoreCounter(g.server))
	next := relay.Stamp{Counter: max(g.host.Now().UnixMilli(), highest+1), Index: v.Index()}
	err := g.write(ctx, c, next.Marker(), true)
	for _, old := range markers {
		if err == nil && (relay.LatestStamp(old).Counter > 0 || old == repairMarker) {
			err = g.write(ctx, c, old, false)
		}
	}
	if err == nil {
		g.raised.Store(next.Counter)
	}
	return err
}

func (g *guard) write(ctx context.Context, c *cyrusadmin.Client, marker mbox.Name, add bool) error {
	return g.admin.WriteMarker(ctx, g.server, func() error { return c.Subscribe(ctx, relay.MarkerUser, marker, add) })
}
