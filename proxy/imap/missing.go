package imap

import (
	"context"
	"slices"
	"time"

	"murder/internal/brake"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A missing mailbox that is back gets its mark cleared by its backend's next push. That may be a day away, and the mark
// may have come from a clone, so frontends look for it too, at the address that they use.

// The interval between two looks doubles while no further mailbox goes missing.
const (
	recheckFirst = time.Second
	recheckMax   = 30 * time.Second
)

// braked reports whether a backend lacks so many mailboxes that it must get no others.
func (srv *Server) braked(server mbox.Server) bool {
	return brake.Engaged(srv.cfg.Directory.View(), server)
}

// watchMissing runs until ctx ends.
func (srv *Server) watchMissing(ctx context.Context) {
	interval, before := recheckFirst, 0
	next := make(map[mbox.Server]int) // where the next look begins in each backend's list
	for {
		changed, total := srv.follow.next(), 0
		for server, missing := range brake.Missing(srv.cfg.Directory.View()) {
			total += len(missing)
			start := next[server] % len(missing)
			next[server] = start + lookupBatch
			srv.recheck(ctx, server, slices.Concat(missing[start:], missing[:start]))
		}
		if interval = min(2*interval, recheckMax); total == 0 || total > before {
			interval = recheckFirst
		}
		if before = total; total == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

// recheck releases the missing mailboxes that their backend has again. It stops at the first batch without one.
func (srv *Server) recheck(ctx context.Context, server mbox.Server, missing []mbox.Entry) {
	for batch := range slices.Chunk(missing, lookupBatch) {
		found, err := srv.having(ctx, server, cyrusadmin.Present, batch...)
		if len(found) == 0 {
			srv.cfg.Logger.Debug("missing mailboxes have not returned", "backend", server, "err", err)
			return
		}
		released, err := brake.Release(ctx, srv.cfg.Directory, found, ghostSession)
		srv.cfg.Logger.Info("missing mailboxes are back", "backend", server, "mailboxes", released, "first", found[0].Name, "err", err)
		if err != nil {
			return
		}
	}
}
