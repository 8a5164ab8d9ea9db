package fsm

import (
	"testing"

	"murder/internal/mbox"
)

// newSwitchoverRig has a backend "a" with the replica "r", and a backend "c".
func newSwitchoverRig(t *testing.T) *rig {
	r := newJobRig(t)
	r.refused(SwitchOver{}, RefusedNotYet)
	r.refused(SetClusterVersion{Version5}, NotRefused)
	r.refused(PutBackend{Backend{Name: "a", Weight: 3}}, NotRefused)
	r.refused(PutBackend{Backend{Name: "r", ReplicaOf: "a", Drain: true}}, NotRefused)
	r.write(activate("user.u", "a!p", acl, by("1", "a")))
	r.write(activate("user.u.Sent", "a!q", acl, by("1", "a")))
	r.write(activate("user.v", "c!p", acl, by("2", "c")))
	return r
}

func (r *rig) holdForSwitchover() SwitchOver {
	r.t.Helper()
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	it := r.act(0, RenewItem, ItemReport{Step: SwitchoverHolding}, NotRefused)
	return SwitchOver{Item: it.ID, Attempt: it.Attempts, Index: r.index}
}

func TestSwitchOver(t *testing.T) {
	r := newSwitchoverRig(t)
	expect := func(when string, open, held bool, offLimits ...bool) {
		t.Helper()
		v := r.m.View()
		if o, h := v.MoveState("user.u.Sent"); o != open || h != held || v.OffLimits("a") != offLimits[0] || v.OffLimits("r") != offLimits[1] {
			t.Errorf("%s: open %v, held %v, off limits %v and %v", when, o, h, v.OffLimits("a"), v.OffLimits("r"))
		}
		if o, h := v.MoveState("user.v"); o || h || v.OffLimits("c") || v.Fenced("a") {
			t.Errorf("%s: another backend is affected, or there is a fence", when)
		}
	}
	r.startJob(1, JobLimits{Parallel: 1, Attempts: 5}, switchoverPrefix+"a r")
	expect("waiting", true, false, false, true)
	first := r.holdForSwitchover()
	expect("holding", true, true, true, true)
	r.pass(1000)
	r.act(0, ExpireItem, ItemReport{}, NotRefused)
	expect("the worker is lost", true, false, false, true)
	r.refused(first, RefusedChanged)

	r.pass(1000)
	second := r.holdForSwitchover()
	r.refused(first, RefusedChanged)
	r.write(activate("user.u.New", "a!p", acl, by("1", "a")))
	r.refused(second, RefusedChanged)
	r.write(deactivate("user.v", "c!p", by("2", "c")))
	second.Index = r.index
	r.refused(second, RefusedChanged) // its target may be "a"
	r.write(activate("user.v", "c!p", acl, by("2", "c")))

	r.refused(second, NotRefused)
	r.refused(second, RefusedChanged)
	for name, at := range map[mbox.Name]mbox.Location{"user.u": "r!p", "user.u.Sent": "r!q", "user.v": "c!p"} {
		r.wantHolder("switched", name, at)
	}
	if a, now := r.backend("a"), r.backend("r"); a.ReplicaOf != "r" || now.Standby() || now.Drain || now.Weight != 3 {
		t.Errorf("after the swap: %+v and %+v", a, now)
	}
	expect("switched", true, true, true, true)
	r.act(0, FinishItem, ItemReport{}, NotRefused)
	expect("done", false, false, true, false)
	wantSame(t, r.m, restored(t, r.m))
}

func TestSwitchoverExcludesMoves(t *testing.T) {
	r := newSwitchoverRig(t)
	move := func(name string, from, to mbox.Server) []ItemSpec {
		return []ItemSpec{{Name: name, Resources: MoveResources(from, to)}}
	}
	r.startJob(1, JobLimits{Parallel: 1, Attempts: 1}, "user.v from:c to:a")
	r.refused(CreateJob{2, JobSpec{Limits: JobLimits{Parallel: 1}}}, NotRefused)
	r.refused(AddJobItems{2, []ItemSpec{SwitchoverItem("a", "r")}}, RefusedDuplicate)
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	r.act(0, RetainItem, ItemReport{}, NotRefused)
	r.refused(AddJobItems{2, []ItemSpec{SwitchoverItem("a", "r")}}, NotRefused)

	r.refused(CreateJob{3, JobSpec{Limits: JobLimits{Parallel: 1}}}, NotRefused)
	r.refused(AddJobItems{3, move("user.u", "a", "c")}, RefusedDuplicate)
	r.refused(AddJobItems{3, move("user.v", "c", "r")}, RefusedDuplicate)
	r.refused(AddJobItems{3, []ItemSpec{SwitchoverItem("r", "a")}}, RefusedDuplicate)
	r.refused(AddJobItems{3, move("user.v", "c", "d")}, NotRefused)
}

// Newer Cyrus releases activate an annotated folder at the source in the middle of its XFER.
func TestActivateDuringXferByHand(t *testing.T) {
	begin := func(version uint32) *rig {
		r := newRig(t)
		r.refused(SetClusterVersion{version}, NotRefused)
		r.write(activate("user.u", "a!p", acl, by("1", "a")))
		r.write(deactivate("user.u", "a!p", by("2", "a")))
		r.wantOutcome(activate("user.u", "a!", acl, by("3", "a")), mbox.Done)
		wantSame(t, r.m, restored(t, r.m))
		return r
	}
	begin(4).wantOutcome(activate("user.u", "b!p", acl, by("4", "b")), mbox.Conflict)

	r := begin(Version5)
	r.wantOutcome(activate("user.u", "b!p", acl, by("4", "b")), mbox.Done)
	r.write(endSession("2"))
	r.wantHolder("claimed by the target", "user.u", "b!p")

	r = begin(Version5)
	r.write(endSession("2"))
	if e := r.get("user.u"); e.State != mbox.Active || e.Location != "a!p" || e.ACL != acl {
		t.Errorf("after a rollback on a new session: %+v", e)
	}
}
