package relay

import (
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
)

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

func (s *Service) cacheFindings() (list []admin.Finding) {
	reported := map[mbox.Server]bool{}
	for _, c := range s.open() {
		if !c.caches.Load() || reported[c.backend] || s.host.State().SyncMode(c.backend) != fsm.SyncRequire {
			continue
		}

		reported[c.backend] = true
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "sync-cache", Subject: string(c.backend),
			Detail: fmt.Sprintf("%s requires synchronous replication, but has sync_cache_db_path", c.backend),
			Impact: "If sync_client cannot open a shared mailbox, its mail is acknowledged without a second copy.",
			Next:   fmt.Sprintf("remove sync_cache_db_path from imapd.conf on %s and %s, and restart sync_client", c.backend, c.replica)})
	}
	return list
}
