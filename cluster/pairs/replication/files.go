package replication

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"murder/cluster/backends/health"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// filesLimit keeps large mailboxes from delaying a failover.
const filesLimit = 5 * time.Second

// MissingFiles says that a replica has lost its message files, and what to do, or is empty. With the index files on a
// metapartition, it passes the spool test and equals its backend. This test reads messages, so it is not routine. One that cannot
// finish finds nothing, and may close the connection.
func MissingFiles(ctx context.Context, log *slog.Logger, h *health.Monitor, c *cyrusadmin.Client) string {
	replica := c.Conn().Server
	names := slices.Concat(slices.Collect(maps.Values(h.Sample(c.Namespace(), replica)))...)
	ctx, cancel := context.WithTimeout(ctx, filesLimit)
	defer cancel()

	var name mbox.Name
	folders, err := c.States(ctx, names)
	if err == nil {
		name, err = (&cyrussync.Pair{Source: c}).FindFileless(ctx, folders)
	}
	if err != nil {
		log.Warn("cannot test a replica's message files", "replica", replica, "err", err)
	}
	if name == "" {
		return ""
	}
	return fmt.Sprintf("the replica %s lacks the message files of most sampled mailboxes, such as %.150s: mount its partitions, "+
		"and do not run reconstruct; see docs/runbooks/restore-mail.md#a-replica-has-lost-its-spool", replica, name)
}
