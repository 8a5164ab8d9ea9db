package imap

import (
	"testing"
	"time"

	"murder/internal/mbox"
)

// The answer to a move tells what has been moved and what has not. A folder that only the map has is no failure.
func TestMoveTellsWhatStayed(t *testing.T) {
	for there, want := range map[bool]string{true: "x NO [CANNOT] Moved, but not user/carol/sub", false: "x OK Moved. ...user/carol/sub"} {
		r := newRig(t)
		if there {
			r.stubs["b2"].add("user.carol.sub", "carol\tlr\t")
		} else {
			r.dir.set("user.carol.sub", "b2!default", "carol\tlr\t")
		}
		d := r.login("C", "cyrus")
		r.dir.mu.Lock()
		r.dir.onBarrier = func() {
			if r.stubs["b2"].saw("XFER") {
				r.dir.set("user.carol", mbox.At("b1", "default"), "carol\tlr\t")
			}
		}
		r.dir.mu.Unlock()
		r.stubs["b2"].fail("XFER", `* OK USER user/carol\nTAG OK done`)
		d.send("x RENAME user/carol user/carol b1!")
		d.expect("* OK USER user/carol")
		d.expect(want)
	}
}

// What is made below a user who is being moved is made where he arrives, whoever makes it.
func TestCreateWhileMoved(t *testing.T) {
	for user, name := range map[string]string{"alice": "new", "cyrus": "user/alice/new"} {
		inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
			d := r.login("A", user)
			r.dir.mu.Lock()
			r.dir.put(mbox.Entry{Name: "user.alice", Location: "b1!default", State: mbox.Reserved, Transfer: true})
			r.dir.mu.Unlock()
			time.AfterFunc(time.Second, func() { r.dir.set("user.alice", "b2!default", "alice\tlrswipkxtecda\t") })
			takes(t, time.Second, time.Second, "the answer", func() {
				d.send("x CREATE " + name)
				d.expect("x OK ...")
			})
			if r.stubs["b2"].count("user.alice.new") != 0 {
				t.Errorf("%s: it is not at b2", user)
			}
		})
	}
}

// A server that has given a mailbox up has many words for that. None of them is the answer.
func TestRefusedBecauseMoved(t *testing.T) {
	for _, words := range []string{"Operation is not supported on mailbox", "Permission denied", "Mailbox does not exist"} {
		r := newRig(t)
		d := r.login("A", "alice")
		r.stubs["b2"].add("user.alice.Work", "alice\tlrswipkxtecda\t")
		r.dir.set("user.alice.Work", "b1!default", "alice\tlrswipkxtecda\t")
		r.dir.mu.Lock()
		r.dir.onBarrier = func() { r.dir.set("user.alice.Work", "b2!default", "alice\tlrswipkxtecda\t") }
		r.dir.mu.Unlock()
		r.stubs["b1"].fail("STATUS", "TAG NO "+words)
		d.send("x STATUS Work (MESSAGES)")
		d.expect("* STATUS ...")
		d.expect("x OK ...")
		r.stubs["b1"].fail("STATUS", "TAG NO "+words)
		d.send("y STATUS INBOX (MESSAGES)")
		d.expect("y NO ..." + words)
	}
}

// The source would send its password to whatever is at the target's address.
func TestMoveNeedsALoginAtTheTarget(t *testing.T) {
	r := newRig(t)
	d := r.login("C", "cyrus")
	r.stubs["b1"].stop()
	d.send("x XFER user/carol b1")
	d.expect("x NO [UNAVAILABLE] ...")
	if r.stubs["b2"].saw("XFER") {
		t.Error("the source was told to log in at the target")
	}
}
