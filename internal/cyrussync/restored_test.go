package cyrussync

import (
	"math/rand/v2"
	"testing"
)

// Whichever backups are restored in whichever order, a folder gets no UID twice.
func TestFloorRepeatsNoUID(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var stored uint32
		last := []uint32{0, 1 + r.Uint32N(1000), 1 + r.Uint32N(20*restoreGap)}
		backups := [][]uint32{append([]uint32(nil), last...)}

		for range 12 {
			for i := range last {
				last[i] += r.Uint32N(3) * r.Uint32N(UIDGap)
			}
			backups = append(backups, append([]uint32(nil), last...))

			floor := &Floor{Stored: stored}
			for i, old := range backups[r.IntN(len(backups))] {
				repaired := old + floor.gap(old)
				if repaired < last[i] {
					t.Fatalf("with the floor %d, %d becomes %d, but %d was in use", stored, old, repaired, last[i])
				}
				if again := floor.gap(repaired); again != 0 {
					t.Fatalf("a repetition adds %d to %d", again, repaired)
				}
				last[i] = repaired
			}
			stored = floor.Next()
		}
	}
}

func TestFloorWithVeryHighUIDs(t *testing.T) {
	const high = 2_000_000_001
	first := new(Floor)
	gap := first.gap(high)
	if gap < restoreGap || first.Next() != restoreGap {
		t.Errorf("the gap is %d, and the floor %d", gap, first.Next())
	}
	if again := (&Floor{Stored: first.Next()}).gap(high); again < gap+restoreGap {
		t.Errorf("the second gap is %d, after one of %d", again, gap)
	}
	if gap := first.gap(1<<32 - 2); gap != 0 {
		t.Errorf("a gap of %d overflows", gap)
	}
}
