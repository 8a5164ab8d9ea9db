package lead

import (
	"testing"
	"testing/synctest"
	"time"
)

// A result that is too high would let a failover begin while a relay still has its lease.
func TestSinceRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term := &Term{Host: Host{ID: "c1"}, begun: time.Now()}
		time.Sleep(time.Second)
		term.RecordRead("c2")
		time.Sleep(time.Second)

		for node, want := range map[string]time.Duration{"c1": 0, "c2": time.Second, "c3": 2 * time.Second} {
			if got := term.SinceRead(node); got != want {
				t.Errorf("%s: %v, want %v", node, got, want)
			}
		}
	})
}
