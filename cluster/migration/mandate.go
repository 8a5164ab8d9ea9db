package migration

import (
	"context"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/peer/outcome"
)

// mandated returns nil if this node has led a moment ago, and so may write to the master. The log refuses a leader that was
// replaced while it stood still or was cut off; the master knows no terms, and would take its stale write over a newer one.
func (g *Gate) mandated(ctx context.Context) error {
	for {
		g.mu.Lock()
		fresh := time.Since(g.mandate) < g.Lease
		g.mu.Unlock()
		if fresh {
			return nil
		}
		if err := g.renewMandate(ctx); err != nil {
			return err
		}
	}
}

// renewMandate asks the voters. Their word counts from the question on: the answer may have lain here while this node stood still.
func (g *Gate) renewMandate(ctx context.Context) error {
	asked, confirmed := time.Now(), make(chan error, 1)
	err := g.Host.Read(commit.PendingRead{Done: func(_ uint64, err error) { confirmed <- err }})
	if err == nil {
		select {
		case err = <-confirmed:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if err != nil {
		return outcome.NotProposed("this node may no longer be the leader: %v", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mandate = asked
	return nil
}

// awaitMandate asks until this node may write to the master, and returns false if ctx ends before.
func (g *Gate) awaitMandate(ctx context.Context) bool {
	for g.mandated(ctx) != nil {
		select {
		case <-time.After(busyPause):
		case <-ctx.Done():
			return false
		}
	}
	return true
}
