package storage

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
)

// How little room on a node's disk is too little: a share of the disk, but never more than so much. All but
// warnings is for coordinators.
var (
	RoomToWarn  = room{10, 2 << 30}  // say so, and take no snapshots but those that are due
	roomToStart = room{5, 256 << 20} // begin at all
	RoomToYield = room{3, 512 << 20} // let another coordinator lead
	RoomToStop  = room{1, 64 << 20}  // end in order, before a write fails in the middle
	roomToFill  = room{100, 1 << 30} // lay ballast down
)

const (
	ballastSize = 64 << 20
)

// MinFree is how many octets a coordinator needs on its disk to join.
const MinFree = 256 << 20

type room struct {
	percent uint64
	octets  uint64
}

// Space is what a file system has for this process, and its size; size 0 if unknown.
type Space struct{ Free, Size uint64 }

func (s Space) Less(r room) bool {
	return s.Size > 0 && s.Free < min(s.Size/100*r.percent, r.octets)
}

// Spare returns how many more bytes dispensable files may take, or how many they must release if it is negative. They stop
// growing at twice the space at which a node warns, and shrink only below that space, so that a short peak removes nothing.
func (s Space) Spare() int64 {
	if s.Size == 0 {
		return math.MaxInt64
	}
	free, warn := int64(min(s.Free, math.MaxInt64)), int64(min(s.Size/100*RoomToWarn.percent, RoomToWarn.octets))
	if free < warn {
		return free - warn
	}
	return max(free-2*warn, 0)
}

func (s Space) String() string { return fmt.Sprintf("%d of %d MiB", s.Free>>20, s.Size>>20) }

func (d *DataDir) Space() Space {
	if d.SpaceOf != nil {
		return d.SpaceOf(d.Path)
	}
	return diskSpace(d.Path)
}

// FullError says that a coordinator's disk is too full to begin. The process should end with ExitStore
// and may be started again later.
type FullError struct {
	DataDir string
	space   Space
}

func (e *FullError) Error() string {
	return fmt.Sprintf("%s free on the disk of %s, but a coordinator needs %d %% or %d MiB to start: free disk space; \"murderctl node free-ballast --data-dir %s\" releases a reserve of %d MiB",
		e.space, e.DataDir, roomToStart.percent, roomToStart.octets>>20, e.DataDir, int64(ballastSize)>>20)
}

// ExitCode is what the process should end with.
func (e *FullError) ExitCode() int { return outcome.ExitStore }

// makeRoom refuses to start on a full disk; on one with room to spare it keeps some for bad times.
func (d *DataDir) makeRoom() error {
	s := d.Space()
	if s.Less(roomToStart) {
		return &FullError{d.Path, s}
	}
	path := filepath.Join(d.Path, admin.BallastFile)
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || s.Size == 0 || s.Less(roomToFill) || d.NoBallast {
		return nil
	}
	if err := layDown(path, ballastSize); err != nil {
		d.Log.Warn("cannot create the disk space reserve (ballast)", "err", err,
			"hint", "check the free space of the data directory")
		os.Remove(path)
	}
	return nil
}
