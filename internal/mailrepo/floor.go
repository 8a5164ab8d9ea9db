package mailrepo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// floorName has, in decimal, the cyrussync.Floor of the last restore. It is absent before the first.
const floorName = "uid-floor.zst.age"

// UIDFloor returns the number that SetUIDFloor has stored, or 0.
func (r *Repository) UIDFloor(ctx context.Context) (floor uint32, _ error) {
	o, err := r.open(ctx, floorName)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer o.Close()

	_, err = fmt.Fscanln(o, &floor)
	return floor, o.explain(err)
}

// SetUIDFloor records which UIDs restores have used, for a cluster that replaces a lost one. It needs no TakeOver.
func (r *Repository) SetUIDFloor(ctx context.Context, floor uint32) error {
	return r.write(ctx, floorName, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, floor)
		return err
	})
}
