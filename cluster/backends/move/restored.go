package move

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/backends/relay"
	"murder/cluster/jobs"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A slow replica gets time for its login. But a backend whose replica hangs must still be drained, so later moves wait less.
const replicaLoginLimit, replicaRetryLimit = 10 * time.Second, 3 * time.Second

// checkSourceIsCurrent postpones a move from a backend that has lost data, as in a restore. The move would leave the user's newer
// mail behind on the replica, or delete it there.
func (w *worker) checkSourceIsCurrent(ctx context.Context) error {
	name := w.site.Peers(w.From).Replica
	if name == "" {
		return nil
	}
	replica, err := w.dialReplica(ctx, name)
	if err != nil {
		w.host.Log.Info("a move cannot compare its source with the replica", "move", formatID(w.ID), "replica", name, "err", err)
		return ctx.Err()
	}
	defer replica.Close()

	if w.site.IsRestored(ctx, w.From) {
		return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s: %w; see murderctl doctor", w.From, relay.ErrRestored))
	}

	// The restore counter misses a restore of single mailboxes, and one from a snapshot of the last seconds.
	mail, err := w.pair.OnlyOnReplica(ctx, replica, w.Name)
	if mail == "" {
		return err
	}
	return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s%s has %s, which %s lacks; "+
		"unless replication is behind, see docs/runbooks/failover.md#if-the-replica-is-ahead", waitingForReplica, name, mail, w.From))
}

func (s *Service) dialReplica(ctx context.Context, name mbox.Server) (*cyrusadmin.Client, error) {
	limit := replicaLoginLimit
	if _, failed := s.unreachable.Load(name); failed {
		limit = replicaRetryLimit
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	c, err := s.site.Dialer.Dial(limited, name)
	if err == nil {
		s.unreachable.Delete(name)
	} else if ctx.Err() == nil {
		s.unreachable.Store(name, true)
	}
	return c, err
}
