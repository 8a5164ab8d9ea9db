package move

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/fsm"
)

// cleanupLimit also ends the wait for a paused plan.
const cleanupLimit = 2 * time.Minute

// RemoveOldFiles runs the cleanups of a user's moves now, instead of after Settings.Keep. It describes the files that are never
// removed, and fails if a later attempt could remove some.
func (s *Service) RemoveOldFiles(ctx context.Context, uniqueID string) (remains []string, _ error) {
	var moves []fsm.JobItem
	eachMove(s.host.State(), func(it fsm.JobItem) {
		if p := decode[progress](it.Data); succeeded(it) && p.Source.UniqueID == uniqueID {
			moves = append(moves, it)
		}
	})

	for _, it := range moves {
		id, from := backends.MoveID(it.ID), statusOf(s.host.State(), it).From
		if s.host.State().Fenced(from) || !slices.Contains(s.admin.Named(), from) {
			remains = append(remains, fmt.Sprintf("any old files of move %s on %s, which is not in service", id, from))
			continue
		}

		it, err := s.cleanUpNow(ctx, it)
		switch {
		case err != nil:
			return nil, fmt.Errorf("the old files of move %s are not removed yet (%w): see murderctl move show %[1]s", id, err)
		case it.State != fsm.ItemDone:
			return nil, fmt.Errorf("move %s: %s", id, it.Error)
		case it.Error != "" || decode[progress](it.Data).Differences != "":
			remains = append(remains, fmt.Sprintf("the old files of move %s on %s: see docs/guides/moving.md#old-files", id, from))
		}
	}
	return remains, nil
}

// cleanUpNow returns a move after the next attempt at its cleanup, if it has one.
func (s *Service) cleanUpNow(ctx context.Context, it fsm.JobItem) (fsm.JobItem, error) {
	ctx, cancel := context.WithTimeout(ctx, cleanupLimit)
	defer cancel()
	attempts := it.Attempts
	if it.State == fsm.ItemRetained {
		attempts++
		if err := s.host.Propose(ctx, fsm.UpdateJobItem{ID: it.ID, IfVersion: it.Version, Action: fsm.ReopenItem, Report: it.ItemReport}); err != nil {
			return it, err
		}
	}

	for {
		changed := s.host.Changed()
		if it, _ = s.host.State().JobItem(it.ID); it.State != fsm.ItemCleaning && it.Attempts >= attempts {
			return it, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return it, ctx.Err()
		}
	}
}
