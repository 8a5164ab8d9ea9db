package relay

import (
	"context"
	"errors"
	"slices"
	"strings"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/csync"
	"murder/internal/mbox"
)

var callCaching = service.Method[service.None, []mbox.Server]{Name: "replication-caching", Access: service.Coordinators, NotToAgents: true}

var errCaches = errors.New("with its cache, sync_client can skip a shared mailbox unnoticed: " +
	"remove sync_cache_db_path from imapd.conf on both servers, and restart sync_client")

// detectCache finds sync_cache_db_path, with which sync_client updates a mailbox without looking it up (sync_support.c,
// sync_do_mailboxes). It then sends nothing for a shared mailbox that it cannot open, so checkSkipped misses that.
func (c *session) detectCache(r csync.Request) {
	switch {
	case r.Kind == "RESTART":
		c.lookedUp = false
	case strings.HasPrefix(r.Kind, "GET "):
		c.lookedUp = true
	case r.Kind == "APPLY MAILBOX" && !c.lookedUp:
		c.caches.Store(true)
	}
}

// caching returns the backends that use the cache at this relay.
func (s *Service) caching() (list []mbox.Server) {
	for _, c := range s.open() {
		if c.caches.Load() && !slices.Contains(list, c.backend) {
			list = append(list, c.backend)
		}
	}
	return list
}

func (s *Service) listCaching(context.Context, identity.Member, service.None) ([]mbox.Server, error) {
	return s.caching(), nil
}

// CheckNoCache returns an error if a relay would refuse a backend's barriers under fsm.SyncRequire because of the cache.
func (s *Service) CheckNoCache(ctx context.Context, backend mbox.Server) error {
	if slices.Contains(service.Survey(ctx, s.host, callCaching, nil).Items, backend) {
		return errCaches
	}
	return nil
}
