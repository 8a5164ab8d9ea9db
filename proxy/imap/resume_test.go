package imap

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// The tests against real Cyrus are in test/sessions. These need virtual time, or a fence.

const emptyMailbox = `* 0 EXISTS\n* OK [UIDVALIDITY 7] ok\n* OK [UIDNEXT 1] ok\n* OK [HIGHESTMODSEQ 1] ok\nTAG OK [READ-WRITE] done`

// detached runs a test with a session that has lost the backend of its empty INBOX.
func detached(t *testing.T, test func(t *testing.T, r *rig, d *dialogue, fences *atomic.Int64)) {
	fences := new(atomic.Int64)
	inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) {
		c.ResumeFor = 5 * time.Minute
		c.LastFence = func(mbox.Server) (int64, bool) { return fences.Load(), false }
	}}}, func(t *testing.T, r *rig) {
		b1 := r.stubs["b1"]
		b1.mu.Lock()
		b1.caps += " OBJECTID"
		b1.mu.Unlock()
		d := r.login("A", "alice")
		b1.fail("SELECT", emptyMailbox)
		d.send("s SELECT INBOX")
		d.until("s")
		b1.stop()
		synctest.Wait()
		b1.fail("SELECT", emptyMailbox)
		test(t, r, d, fences)
	})
}

func TestCommandsWaitForResume(t *testing.T) {
	detached(t, func(t *testing.T, _ *rig, d *dialogue, _ *atomic.Int64) {
		takes(t, resumeWait, resumeWait+time.Second, "NOOP", func() {
			d.send("n NOOP")
			d.expect("n OK ...")
		})
		takes(t, resumeWait, resumeWait+time.Second, "CHECK", func() {
			d.send("c CHECK")
			d.expect("* BYE [UNAVAILABLE] Mailbox server lost")
		})
	})
}

func TestIdleWaitsForResume(t *testing.T) {
	detached(t, func(t *testing.T, _ *rig, d *dialogue, _ *atomic.Int64) {
		takes(t, 5*time.Minute, 5*time.Minute+3*time.Second, "IDLE", func() {
			d.send("i IDLE")
			d.expect("+ idling")
			d.expect("* BYE [UNAVAILABLE] Mailbox server lost")
		})
	})
}

// However long a backend was down, it is used again within two seconds, unless it has been fenced meanwhile.
func TestResumeAfterRestart(t *testing.T) {
	for fence, want := range []string{"n OK ...", "* BYE [UNAVAILABLE] Mailbox server failed..."} {
		detached(t, func(t *testing.T, r *rig, d *dialogue, fences *atomic.Int64) {
			for range 8 {
				d.send("n NOOP")
				d.expect("n OK ...")
			}
			fences.Store(int64(fence))
			r.stubs["b1"].start()
			takes(t, atOnce, 2*time.Second, "NOOP", func() {
				d.send("n NOOP")
				d.expect(want)
			})
		})
	}
}

// An APPEND that has waited for its session goes to the backend that has the mailbox now.
func TestAppendFollowsResume(t *testing.T) {
	detached(t, func(t *testing.T, r *rig, d *dialogue, _ *atomic.Int64) {
		d.send("a APPEND INBOX {2+}\r\nhi")
		time.Sleep(time.Second)
		b2 := r.stubs["b2"]
		b2.change(func(b *stub) { b.caps += " OBJECTID" })
		b2.fail("SELECT", emptyMailbox)
		b2.add("user.alice", "alice\tlrswipkxtecda\t")
		if got := d.until("a"); b2.count("user.alice") != 1 {
			t.Errorf("%sthe new backend lacks the message after %q", safety.If(strings.HasPrefix(got[len(got)-1], "a OK")), got)
		}
	})
}
