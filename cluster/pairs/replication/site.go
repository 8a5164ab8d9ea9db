package replication

import (
	"context"
	"time"

	"murder/cluster/backends"
	"murder/cluster/service"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const flushLimit = 3 * time.Second

// Site is backends.Admin.Site for a feature that deletes on backends with a replica.
func Site(h *service.Host, a backends.Admin) cyrussync.Site {
	site := a.Site()
	site.Flush = func(ctx context.Context, backend mbox.Server) {
		_, _ = Sync(ctx, h, &a, backend, site.Peers(backend).Replica, flushLimit) // it fails if nothing replicates, and then nothing is in flight
	}
	site.IsRestored = func(ctx context.Context, backend mbox.Server) bool {
		p := Pair{Host: h, Admin: a, Backend: backend, Replica: site.Peers(backend).Replica}
		defer p.Close()
		return p.Replica != "" && p.isRestored(ctx)
	}
	return site
}
