package imap

import (
	"testing"
	"time"
)

// A session in IDLE is parked again after it has taken its snapshot, and the client sees nothing of that.
func TestParkedAfterSnapshot(t *testing.T) {
	r := parkRig(t, false, false, soon, func(c *Config) { c.ResumeFor = time.Minute })
	b1 := r.stubs["b1"]
	b1.mu.Lock()
	b1.caps += " OBJECTID"
	b1.mu.Unlock()
	b1.fail("SELECT", emptyMailbox)
	b1.fail("FETCH", identities(7))
	d := r.rest("A", "idling")
	d.expect("* 7 EXISTS") // which the stub says again when IDLE is renewed
	r.asleep()
	c := r.connsAt("b1")[0]
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.snap.stale || len(c.snap.newest) != 7 || c.snap.timer != nil {
		t.Errorf("the snapshot is %+v", c.snap)
	}
}
