package lead

import (
	"testing"
	"time"

	"murder/cluster/peer/transport"
)

// A voter that has all entries is not stuck, however long ago the last one came.
func TestStuckOrIdle(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name string
		gets bool // the voter gets what is written
	}{{"idle", true}, {"stuck", false}} {
		var p Position
		now, last, theirs, found := time.Now(), uint64(100), uint64(100), false
		for second := range 120 {
			now = now.Add(transport.BeatInterval)
			if second%30 == 29 { // a write, which the next report does not know of yet
				last++
			}
			found = found || p.stuck(1, last, now)
			p.hear(transport.Beat{Applied: theirs, Last: theirs}, last, last, now)
			found = found || p.stuck(1, last, now)
			if tc.gets {
				theirs = last
			}
		}
		if found == tc.gets {
			t.Errorf("%s: found stuck: %v", tc.name, found)
		}
	}
}
