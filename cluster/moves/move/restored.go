package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/service/jobs"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A slow replica gets time for its login. But a backend whose replica hangs must still be drained, so later moves wait less.
const replicaLoginLimit, replicaRetryLimit = 10 * time.Second, 3 * time.Second

// waitingForSource is a kind of waitingForReplica.
const waitingForSource = waitingForReplica + "the source's replica "

// checkSourceIsCurrent postpones a move from a backend that has lost data, as in a restore. The move would leave the user's newer
// mail behind on the replica, or delete it there.
func (w *worker) checkSourceIsCurrent(ctx context.Context) error {
	name := w.site.Peers(w.From).Replica
	if name == "" {
		return nil
	}
	replica, err := w.dialReplica(ctx, name)
	if err != nil {
		w.uncompared = true
		return cmp.Or(ctx.Err(), w.checkUncompared())
	}
	defer replica.Close()

	if w.site.IsRestored(ctx, w.From) {
		return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s: %w; see murderctl doctor", w.From, relay.ErrRestored))
	}

	// The restore counter misses a restore of single mailboxes, and one from a snapshot of the last seconds.
	mail, err := w.pair.OnlyOnReplica(ctx, &w.index, replica, w.Name)
	if mail == "" {
		return err
	}
	return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s%s has %s, which %s lacks; "+
		"unless replication is behind, see docs/reference/rare-repairs.md#if-the-replica-is-ahead", waitingForSource, name, mail, w.From))
}

// checkUncompared lets a move proceed without the source's replica, unless the source can have been restored.
func (w *worker) checkUncompared() error {
	replica := w.site.Peers(w.From).Replica
	if !w.uncompared || replica == "" || !replication.Last(w.host.State(), w.From, replica).Interrupted {
		return nil
	}
	return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s%s does not respond, and has newer mail if %s was restored in its last outage; "+
		"start it, or see docs/guides/moving.md#if-a-move-waits-for-the-sources-replica", waitingForSource, replica, w.From))
}

// sourceLostData reports whether the source was restored, or has lacked one of the user's mailboxes, since they were copied. What
// it has now may be older than the copy, and a gap in its UIDs would make the difference look like mail that the user has deleted.
func (w *worker) sourceLostData() bool {
	v := w.host.State()
	if _, repaired := v.Repaired(w.From); repaired > w.CopiedAt {
		return true
	}
	return slices.ContainsFunc(records(v, w.ns, w.Name), func(e mbox.Entry) bool { return lineage.MissingSince(v, e.Name, w.CopiedAt) })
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
