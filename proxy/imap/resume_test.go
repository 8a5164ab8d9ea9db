package imap

import (
	"cmp"
	"fmt"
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

// attached runs a test with a session that has selected its empty INBOX, and could resume.
func attached(t *testing.T, configure func(*Config), test func(t *testing.T, r *rig, d *dialogue)) {
	inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) { c.ResumeFor = 5 * time.Minute }, configure}}, func(t *testing.T, r *rig) {
		b1 := r.stubs["b1"]
		b1.change(func(b *stub) { b.caps += " OBJECTID" })
		r.learnCapabilities()
		d := r.login("A", "alice")
		b1.fail("SELECT", emptyMailbox)
		d.send("s SELECT INBOX")
		d.until("s")
		b1.fail("SELECT", emptyMailbox)
		test(t, r, d)
	})
}

// detached is attached after the backend has stopped.
func detached(t *testing.T, test func(t *testing.T, r *rig, d *dialogue, fences *atomic.Int64)) {
	fences := new(atomic.Int64)
	attached(t, func(c *Config) {
		c.LastFence = func(mbox.Server) (int64, bool) { return fences.Load(), false }
	}, func(t *testing.T, r *rig, d *dialogue) {
		r.stubs["b1"].stop()
		synctest.Wait()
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

// So does a COPY or REPLACE whose session has detached during the lookup of its target.
func TestTargetFollowsResume(t *testing.T) {
	for _, command := range []string{"UID COPY 1 Work", "UID REPLACE 1 Work {2+}\r\nhi"} {
		attached(t, func(*Config) {}, func(t *testing.T, r *rig, d *dialogue) {
			const work, acl = "user.alice.Work", "alice\tlrswipkxtecda\t"
			b1 := r.stubs["b1"]
			r.dir.deactivate(work, "b1!default")
			d.send("c " + command)
			synctest.Wait()
			b1.stop()
			synctest.Wait()
			r.dir.set(work, "b2!default", acl)
			synctest.Wait()
			r.dir.set(work, "b1!default", acl)
			b1.change(func(b *stub) { b.caps += " REPLACE" })
			b1.fail("UID_FETCH", "TAG NO this starts a copy to another backend")
			b1.fail("UID_COPY", "TAG OK here")
			b1.fail("UID_REPLACE", "TAG OK here")
			b1.start()
			d.expect("c OK here")
		})
	}
}

func TestIdleRetriesEverySecond(t *testing.T) {
	detached(t, func(t *testing.T, r *rig, d *dialogue, _ *atomic.Int64) {
		r.dir.deactivate("user.alice", "b1!default") // each attempt takes a barrier
		d.send("i IDLE")
		d.expect("+ idling")
		before := r.dir.count()
		time.Sleep(200 * time.Second)
		if n := r.dir.count() - before; n < 170 || n > 240 {
			t.Errorf("%d attempts in 200 s", n)
		}
		takes(t, atOnce, atOnce, "DONE", func() {
			d.send("DONE")
			d.expect("i OK ...")
		})
	})
}

// The client has three messages, and we count one. It must not be told that there are two.
func TestSnapshotNeverLowersCount(t *testing.T) {
	attached(t, func(*Config) {}, func(_ *testing.T, r *rig, d *dialogue) {
		b1 := r.stubs["b1"]
		d.do("ENABLE QRESYNC")
		b1.fail("NOOP", `* 3 EXISTS\n* VANISHED 8:9\nTAG OK done`)
		b1.fail("FETCH", strings.Replace(identities(3), "(UID 2", "(FLAGS (x) UID 2", 1))
		d.do("NOOP")
		d.expect("* 3 EXISTS")
		d.expect("* 2 FETCH (FLAGS (x) UID 2)")
	})
}

// identities is the response to a snapshot's FETCH.
func identities(messages int) (text string) {
	for n := 1; n <= messages; n++ {
		text += fmt.Sprintf(`* %d FETCH (UID %[1]d EMAILID (M%[1]d))\n`, n)
	}
	return text + "TAG OK done"
}

// VANISHED for a message that had no EXISTS must not make the snapshot omit one that the client has.
func TestSnapshotCorrectsCount(t *testing.T) {
	for _, messages := range []int{1, 3} {
		attached(t, func(*Config) {}, func(_ *testing.T, r *rig, d *dialogue) {
			b1 := r.stubs["b1"]
			d.do("ENABLE QRESYNC")
			b1.fail("NOOP", fmt.Sprintf(`* %d EXISTS\n* VANISHED 9\nTAG OK done`, messages))
			b1.fail("FETCH", identities(messages))
			d.do("NOOP")
			time.Sleep(2 * snapshotAfter)
			d.do("CHECK")
			b1.stop()
			synctest.Wait()
			b1.change(func(b *stub) {
				b.faults["SELECT"] = []string{strings.Replace(emptyMailbox, "UIDNEXT 1", "UIDNEXT 10", 1)}
			})
			b1.start()
			d.send("n NOOP")
			d.expect("* VANISHED " + formatSet([]uint32{1, 2, 3}[:messages]))
		})
	}
}

func TestSilentStoreAfterResume(t *testing.T) {
	sel := &selection{flagsSent: true}
	for _, step := range [][2]string{
		{"a STORE 1 +FLAGS.SILENT (flags.silent)", "a STORE 1 +FLAGS (flags.silent)"},
		{"a uid store 1:3 (UNCHANGEDSINCE 5) flags.silent x", "a uid store 1:3 (UNCHANGEDSINCE 5) flags x"},
		{"a STORE 1 -FLAGS flags.silent x"},
		{`a STORE 1 ANNOTATION (/comment (value.priv " FLAGS.SILENT "))`},
		{"a NOOP"},
		{"a STORE 1 +FLAGS.SILENT (x)", "a STORE 1 +FLAGS (x)"},
	} {
		c, err := parseCommand([]byte(step[0]))
		if sel.unsilence(c); err != nil || string(c.line) != cmp.Or(step[1], step[0]) {
			t.Errorf("%s became %s (%v)", step[0], c.line, err)
		}
	}
}
