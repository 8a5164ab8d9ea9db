package replication

import (
	"context"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/relay"
	"murder/cluster/service"
	"murder/internal/mbox"
)

// wakeLimit is how long a replica's sync_client gets to reconnect.
const wakeLimit = 4 * time.Second

// Standby reports whether a replica's own sync_client waits at a relay, ready for a change of roles.
//
// An idle sync_client does not notice that its coordinator or agent has restarted (sync_client.c, do_daemon_work). A marker in
// its sync log makes it reconnect.
func Standby(ctx context.Context, h *service.Host, a *backends.Admin, replica mbox.Server) bool {
	waits := func(o relay.Observation) bool { return o.Standby }
	if waits(relay.Observe(ctx, h, replica, waits)) {
		return true
	}

	p := Pair{Host: h, Admin: *a, Backend: replica}
	defer p.Close()
	if err := p.write(ctx, newMarker(h.Now())); err != nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, wakeLimit)
	defer cancel()
	for !waits(relay.Observe(ctx, h, replica, waits)) {
		select {
		case <-time.After(rewriteAfter):
		case <-ctx.Done():
			return false
		}
	}
	return true
}
