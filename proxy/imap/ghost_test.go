package imap

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

const aliceACL = "alice\tlrswipkxtecda\t"

// deny has the backend refuse a mailbox often enough for the frontend to examine it.
func deny(d *dialogue, name string) {
	for range ghostEvidence {
		d.send("x SELECT " + name)
		d.expect("x NO ...")
	}
	synctest.Wait()
}

func (r *rig) wantRecord(t *testing.T, name mbox.Name, exists, missing bool) {
	t.Helper()
	if e, ok := r.dir.View().Get(name); ok != exists || e.Missing != missing {
		t.Errorf("%s: %+v, want a record: %t, missing: %t", name, e, exists, missing)
	}
}

// Ghost folders are removed one at a time, but no more of them than the brake allows at once.
func TestGhostFolders(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		for i := range 21 {
			name := mbox.Name(fmt.Sprint("user.alice.ghost", i))
			r.dir.set(name, "b1!default", aliceACL)
			deny(d, fmt.Sprint("ghost", i))
			r.wantRecord(t, name, i == 20, i == 20)
		}
	})
}

func TestGhostInboxIsMissingUntilItIsBack(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		r.dir.set("user.alice.ghost", "b1!default", aliceACL)
		d := r.login("A", "alice")
		r.stubs["b1"].lose("user.alice")
		deny(d, "ghost")
		r.wantRecord(t, "user.alice", true, true)
		r.wantRecord(t, "user.alice.ghost", true, true)
		for _, command := range []string{"SELECT INBOX", "STATUS ghost (MESSAGES)", "CREATE new", "DELETE ghost", "RENAME ghost other"} {
			d.send("x " + command)
			d.expect("x NO [UNAVAILABLE] ...")
		}
		r.stubs["b1"].add("user.alice", aliceACL)
		<-time.After(recheckMax)
		synctest.Wait()
		r.wantRecord(t, "user.alice", true, false)
		r.wantRecord(t, "user.alice.ghost", true, true)
	})
}

func TestGhostNeedsAnAdministrator(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		r.dir.set("user.alice.ghost", "b1!default", aliceACL)
		r.stubs["b1"].fail("SYNCGET", "TAG BAD Unrecognized command")
		deny(r.login("A", "alice"), "ghost")
		r.wantRecord(t, "user.alice.ghost", true, false)
		if !r.stubs["b1"].saw("SYNCGET") {
			t.Error("the mailbox was not examined")
		}
	})
}

func TestBrakedBackendGetsNoUsers(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		r.dir.mu.Lock()
		for i := range 21 {
			r.dir.put(mbox.Entry{Name: mbox.Name(fmt.Sprint("user.lost", i)), Location: "b2!default", State: mbox.Active, Missing: true})
		}
		r.dir.mu.Unlock()
		if got := r.srv.place.order(r.srv, "user.new"); len(got) != 1 || got[0] != "b1" {
			t.Errorf("a new user may go to %q", got)
		}
		d := r.login("C", "cyrus")
		d.send("x XFER user/alice b2")
		d.expect("x NO [UNAVAILABLE] That server has many missing ...")
	})
}
