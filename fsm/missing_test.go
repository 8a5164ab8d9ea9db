package fsm

import (
	"fmt"
	"testing"

	"murder/internal/mbox"
)

func (r *rig) mark(kind mbox.Kind, n mbox.Name) Result {
	r.t.Helper()
	return r.do(CommandFor(mbox.Write{Kind: kind, Name: n, IfIndex: r.get(n).Index}, 1000))
}

func (r *rig) wantMissing(want int) {
	r.t.Helper()
	v, walked := restored(r.t, r.m).View(), 0
	for range v.AscendMissing {
		walked++
	}
	if _, counted := v.Count(srvA); counted != want || walked != want || r.m.View().Server(srvA).Missing != want {
		r.t.Errorf("%d missing mailboxes counted and %d walked, want %d", counted, walked, want)
	}
}

func TestMissingMark(t *testing.T) {
	const at = "a.example!p"
	r := newRig(t)
	r.do(SetClusterVersion{Version: 3})
	r.write(activate("user.u", at, acl, by("1", srvA)))
	if got := r.mark(mbox.MarkMissing, "user.u"); got.Refusal != RefusedNotYet {
		t.Errorf("at cluster version 3: %+v", got)
	}
	r.do(SetClusterVersion{Version: 4})
	before := r.get("user.u").Index
	r.mark(mbox.MarkMissing, "user.u")
	if e := r.get("user.u"); !e.Missing || e.State != mbox.Active || e.ACL != acl || len(r.last.Changes) != 1 {
		t.Errorf("marked: %+v, changes %+v", e, r.last.Changes)
	}
	r.wantMissing(1)
	for _, kind := range []mbox.Kind{mbox.MarkPresent, mbox.Delete} {
		if got := r.do(CommandFor(mbox.Write{Kind: kind, Name: "user.u", IfIndex: before}, 0)); got.Outcome != mbox.Changed {
			t.Errorf("%v with an old index: %+v", kind, got)
		}
	}
	r.mark(mbox.MarkPresent, "user.u")
	r.wantMissing(0)
	r.mark(mbox.MarkMissing, "user.u")
	r.write(activate("user.u", at, acl, by("2", srvA)))
	r.wantMissing(0)
	r.mark(mbox.MarkMissing, "user.u")
	r.write(remove("user.u", by("3", srvA)))
	r.wantMissing(0)
	r.wantHistory("user.u", EventActivated, EventMissing, EventFound, EventMissing, EventFound, EventMissing, EventDeleted)

	// A refused rename restores the record from its tombstone, which must be the same after a snapshot.
	r.write(activate("user.taken", "b.example!p", acl, by("4", srvB)))
	r.write(reserve("user.taken", at, by("3", srvA)))
	if e := r.get("user.u"); e.State != mbox.Active || e.Missing {
		t.Errorf("restored: %+v", e)
	}
}

// A leftover may be the only copy of a mailbox that its holder lacks.
func TestLeftoverOfMissingMailboxIsAConflict(t *testing.T) {
	r := newRig(t)
	r.do(SetClusterVersion{Version: 4})
	r.write(activate("user.u", "b.example!p", acl, by("1", srvB)))
	r.write(deactivate("user.u", "b.example!p", by("1", srvB)))
	r.write(activate("user.u", "a.example!p", acl, by("2", srvA)))
	for _, missing := range []bool{false, true} {
		if missing {
			r.mark(mbox.MarkMissing, "user.u")
		}
		r.write(activate("user.u", "b.example!p", acl, by("3", srvB, mbox.Sync)))
		if got := r.m.View().InConflict("user.u"); got != missing {
			t.Errorf("missing %t: conflict %t", missing, got)
		}
	}
}

func TestLostDiskDoesNotDisplaceTheHistory(t *testing.T) {
	r := rigAtVersion5(t)
	const names = maxEvents/2 + 100
	for i := range names {
		r.write(activate(mbox.Name(fmt.Sprint("n", i)), "a.example!p", acl, by("1", srvA)))
	}
	for i := range names {
		r.mark(mbox.MarkMissing, mbox.Name(fmt.Sprint("n", i)))
	}
	r.wantHistory("n0", EventActivated)
	r.wantHistory(mbox.Name(fmt.Sprint("n", names-1)), EventActivated, EventMissing)
	r.wantMissing(names)
}

func TestMarksHaveAShareOfANamesHistory(t *testing.T) {
	r := rigAtVersion5(t)
	r.write(activate("user.u", "a.example!p", acl, by("1", srvA)))
	for range 2 * maxMarksPerName {
		r.mark(mbox.MarkMissing, "user.u")
		r.mark(mbox.MarkPresent, "user.u")
	}
	if got := r.history("user.u"); len(got) != 1+3*maxMarksPerName || got[0] != EventActivated {
		t.Errorf("history: %v", got)
	}
}
