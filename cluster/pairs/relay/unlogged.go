package relay

import (
	"context"
	"time"

	"murder/cluster/backends"
	"murder/internal/cyrusadmin"
)

// unloggedLimit is short, because users wait for a failover.
const unloggedLimit = 3 * time.Second

// SkipSyncLog sets c.Unlogged, unless the server has a replica. Its next one would otherwise wait while Cyrus replays each user.
// If the server's sync_server does not respond, that delay is the only consequence.
func (s *Service) SkipSyncLog(ctx context.Context, login backends.Admin, c *cyrusadmin.Client) {
	server := c.Conn().Server
	if s.host.State().Pair(server).Replica() != "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, unloggedLimit)
	defer cancel()
	if conn, err := s.dialAs(ctx, login, server); err == nil {
		c.Unlogged = conn
	}
}
