package replication

import (
	"context"
	"time"

	"murder/cluster/backends"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/relay"
	"murder/fsm"
	"murder/internal/mbox"
)

// rollbackMargin allows for changes that a single marker has overtaken, and for the clocks of different leaders.
const rollbackMargin = 5 * time.Minute

// Verified returns the stored point of a replica, or an earlier one if the replica has lost the marker of that point, as in a
// restore from a backup. A server that is in service already is not tested, because its old markers are swept.
func Verified(ctx context.Context, v *fsm.View, a *backends.Admin, backend, replica mbox.Server) (Point, error) {
	p := Last(v, backend, replica)
	if p.Time.IsZero() || !v.Standby(replica) {
		return p, nil
	}

	c, err := a.Dial(ctx, replica)
	if err != nil {
		return Point{}, err
	}
	defer c.Close()

	markers, err := c.Subscriptions(ctx, relay.MarkerUser)
	if err != nil {
		return Point{}, err
	}
	return p.limitTo(v, relay.Counter(backend, markers...)), nil
}

// limitTo moves a point back to a replica's restore counter. The counter of a round is never below the time of its point.
// Index is 0, as for a replica of unknown age, if there is no counter or the map's history begins later.
func (p Point) limitTo(v *fsm.View, counter int64) Point {
	wholeSeconds := counter == p.Time.Truncate(time.Second).UnixMilli() // as 0.5.0 counts
	if counter >= p.Time.UnixMilli() || wholeSeconds {
		return p
	}

	recorded := p.Index
	p.RolledBack, p.Index, p.Time = true, 0, time.Time{}
	if counter == 0 {
		return p
	}

	p.Time = time.UnixMilli(counter).Add(-rollbackMargin)
	p.Index = min(lineage.IndexBefore(v, p.Time), recorded)
	return p
}
