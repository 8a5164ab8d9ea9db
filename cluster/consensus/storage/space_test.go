package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"murder/cluster/admin"
)

func TestRoom(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	for _, c := range []struct {
		s                        Space
		warn, start, yield, stop bool // too little for it
	}{
		{Space{}, false, false, false, false}, // unknown
		{Space{16 * mib, 16 * mib}, false, false, false, false},
		{Space{mib, 16 * mib}, true, false, false, false},
		{Space{mib / 2, 16 * mib}, true, true, false, false},
		{Space{mib / 4, 16 * mib}, true, true, true, false},
		{Space{0, 16 * mib}, true, true, true, true},
		{Space{3 << 30, 10 << 40}, false, false, false, false}, // a share of a huge disk is enough
		{Space{60 * mib, 10 << 40}, true, true, true, true},
	} {
		if got := [4]bool{c.s.Less(RoomToWarn), c.s.Less(roomToStart), c.s.Less(RoomToYield), c.s.Less(RoomToStop)}; got != [4]bool{c.warn, c.start, c.yield, c.stop} {
			t.Errorf("%s: %v", c.s, got)
		}
	}
}

func TestBallast(t *testing.T) {
	t.Parallel()
	size := Space{2 << 30, 100 << 30}
	c := DataDir{Path: t.TempDir(), Log: slog.New(slog.DiscardHandler), SpaceOf: func(string) Space { return size }}
	if err := c.makeRoom(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(c.Path, admin.BallastFile)); err != nil {
		t.Fatal(err)
	}
	if octets, err := admin.FreeBallast(c.Path); err != nil || octets != ballastSize {
		t.Errorf("freed %d, %v", octets, err)
	}
	if _, err := admin.FreeBallast(c.Path); err == nil {
		t.Error("freed twice")
	}
	size.Free = 900 << 20 // enough to start, not enough to give some away
	if err := c.makeRoom(); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.FreeBallast(c.Path); err == nil {
		t.Error("took what others may need")
	}
}
