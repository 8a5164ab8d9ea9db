package mailrepo

import (
	"context"
	"errors"
	"io/fs"
)

// floorName has, in decimal, the cyrussync.Floor of the last restore. It is absent before the first.
const floorName = "uid-floor.zst.age"

// UIDFloor returns the number that SetUIDFloor has stored, or 0.
func (r *Repository) UIDFloor(ctx context.Context) (floor uint32, _ error) {
	err := readJSON(ctx, r, floorName, &floor)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return floor, err
}

// SetUIDFloor records which UIDs restores have used, for a cluster that replaces a lost one. It needs no TakeOver.
func (r *Repository) SetUIDFloor(ctx context.Context, floor uint32) error {
	return writeJSON(ctx, r, floorName, &floor)
}
