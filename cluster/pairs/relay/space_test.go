package relay

import "testing"

func TestUploadsAreTestedBeforeTheDiskIsFull(t *testing.T) {
	const size = 3 << 20
	var s space
	readings, tested := 0, int64(0)
	for free := int64(100 << 30); free > 0; free -= size {
		fits := s.spend(size, start)
		if fits && free < lowSpace/2 {
			t.Fatalf("no test with %d bytes free", free)
		}
		if !fits {
			tested += size
		}
		if s.claimReading(start) {
			readings++
			s.record(free, start)
		}
	}
	if readings > 12 || tested > 2*lowSpace {
		t.Errorf("%d readings, %d bytes tested", readings, tested)
	}
}

func TestReadingsExpire(t *testing.T) {
	var s space
	later := start.Add(readingAge)
	s.record(1<<40, start)
	if !s.spend(readAfter, start) || s.spend(readAfter, later) {
		t.Error("a reading must count until it expires")
	}

	s.fail(start)
	s.record(1<<40, start) // which was under way
	if s.spend(readAfter, start) || s.claimReading(start) || !s.claimReading(later) {
		t.Error("a failure must suspend the readings for a while")
	}
}
