package cyrussync

import (
	"context"
	"maps"
	"slices"
	"sync"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// restoreGap covers the lost messages, and the gaps of the failovers since a backup.
	restoreGap = 10 * UIDGap
	// maxFloor keeps one folder with very high UIDs from using up those of all others.
	maxFloor = 1 << 28
)

// Floor gives the folders of a restored server unused UIDs. A fixed gap would repeat them at a second restore of the same
// backup, so the cluster stores where its highest gap has ended, and the next ones end above that.
type Floor struct {
	Stored uint32

	mu      sync.Mutex
	highest uint32
}

// Next returns the value to store before users get the folders.
func (fl *Floor) Next() uint32 {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return max(fl.highest, fl.Stored+restoreGap)
}

// gap returns by how much to raise a last UID. Gaps end at round numbers, by which a repetition recognizes them.
func (fl *Floor) gap(last uint32) uint32 {
	base := uint64(max(last, fl.Stored))
	if last > maxFloor {
		base = uint64(last) + uint64(fl.Stored)
	}
	goal := (base + 2*restoreGap - 1) / restoreGap * restoreGap
	if last > fl.Stored && last%restoreGap == 0 || goal >= 1<<32 {
		goal = uint64(last)
	}

	fl.mu.Lock()
	defer fl.mu.Unlock()
	if last <= maxFloor {
		fl.highest = max(fl.highest, uint32(goal))
	}
	return uint32(goal) - last
}

// Repair gives each named folder its ACL, unless that is empty, and a gap in its UIDs and mod-sequences. It can be repeated, and
// leaves in acls the folders that Cyrus cannot open or change.
func (fl *Floor) Repair(ctx context.Context, c *cyrusadmin.Client, acls map[mbox.Name]mbox.ACL) error {
	folders, err := c.States(ctx, slices.Collect(maps.Keys(acls)))
	if err != nil {
		return err
	}

	for _, f := range folders {
		goal, gap := f, fl.gap(f.LastUID)
		goal.ACL, goal.LastUID, goal.ModSeq = aclFor(f, acls[f.Name]), f.LastUID+gap, f.ModSeq+uint64(gap)
		goal.CRC, goal.AnnotationCRC = 0, 0
		switch err := c.Apply(ctx, goal, nil); {
		case err == nil:
			delete(acls, f.Name)
		case !IsRefusal(err):
			return err
		}
	}
	return nil
}

// HadUpTo is a Deletion.Had. It returns 0 if the folder in use has the gap of a restore since the copy was made, because its last
// UID then does not show which messages it has had.
func HadUpTo(copied, inUse cyrusadmin.Folder) uint32 {
	if uint64(inUse.LastUID) > uint64(copied.LastUID)+restoreGap/2 {
		return 0
	}
	return inUse.LastUID
}
