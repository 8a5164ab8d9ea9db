package fsm

import (
	"fmt"
	"slices"
	"testing"

	"murder/internal/mbox"
)

func (r *rig) wantHolder(when string, n mbox.Name, at mbox.Location) {
	r.t.Helper()
	if e := r.get(n); e.Location != at || len(r.m.View().Conflict(n)) > 0 {
		r.t.Errorf("%s: %s is at %q with conflicts %v, want %q and none", when, n, e.Location, r.m.View().Conflict(n), at)
	}
}

func (r *rig) wantOutcome(w mbox.Write, want mbox.Outcome) {
	r.t.Helper()
	if got := r.write(w); got != want {
		r.t.Errorf("%v %s at %q: %v, want %v", w.Kind, w.Name, w.Location, got, want)
	}
}

func TestCopyAtTheTargetOfAMove(t *testing.T) {
	r := newJobRig(t)
	r.write(activate("user.jane", "be1!p", acl, by("1", "be1")))
	r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "user.jane from:be1 to:be2")
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	push := by("2", "be2", mbox.Sync, mbox.Takeover, mbox.Permissive, mbox.CompleteTransfer)

	r.wantOutcome(activate("user.jane", "be2!p", acl, push), mbox.Done)
	r.wantOutcome(activate("user.jane.deleted", "be2!p", acl, push), mbox.Done)
	r.wantOutcome(activate("user.jane", "be2!p", acl, by("3", "be2")), mbox.Done)
	r.wantOutcome(activate("user.jane.deleted", "be2!p", acl, by("3", "be2")), mbox.Done)
	r.wantOutcome(activate("user.jane.new", "be2!p", acl, by(mbox.RepairSession+"move", "be2")), mbox.Done)
	r.wantHolder("written by the move", "user.jane.new", "be2!p")
	r.wantHolder("copying", "user.jane", "be1!p")
	r.wantHolder("copying", "user.jane.deleted", "")

	r.write(deactivate("user.jane", "be1!p", by("4", "be1")))
	r.wantOutcome(activate("user.jane", "be2!p", acl, push), mbox.Done)
	r.wantHolder("in transfer", "user.jane", "be1!p")
	r.wantOutcome(activate("user.jane", "be2!p", acl, by("5", "be2")), mbox.Done)
	r.wantHolder("after XFER", "user.jane", "be2!p")
}

func TestReplicaFenceAndFailOver(t *testing.T) {
	r := newBackendRig(t)
	names := []mbox.Name{"user.u", "user.u.moving", "user.elsewhere", "user.absent"}
	r.write(activate("user.u", "a!p", acl, by("1", "a")))
	r.write(activate("user.u.moving", "a!q", acl, by("1", "a")))
	r.write(deactivate("user.u.moving", "a!q", by("1", "a")))
	r.write(activate("user.elsewhere", "c!p", acl, by("2", "c")))
	r.refused(PutBackend{Backend{Name: "r", ReplicaOf: "a"}}, NotRefused)
	claimAll := func(server mbox.Server, flags mbox.SessionFlags, want mbox.Outcome) {
		t.Helper()
		before := r.m.View()
		for _, name := range names {
			r.wantOutcome(activate(name, mbox.At(server, "p"), acl, by("3", server, flags)), want)
			r.wantOutcome(remove(name, by("3", server, flags)), want)
			e, _ := before.Get(name)
			r.wantHolder("claimed by "+string(server), name, e.Location)
		}
	}
	claimAll("r", mbox.Sync|mbox.Takeover|mbox.Permissive, mbox.Done)
	claimAll("r", 0, mbox.Done)
	r.refused(FailOver{"a", "r", names}, RefusedChanged)

	r.refused(PutBackend{Backend{Name: "a", Fence: Fenced}}, NotRefused)
	claimAll("a", mbox.Permissive, mbox.Conflict)
	r.refused(FailOver{"a", "r", names}, NotRefused)
	for i, at := range []mbox.Location{"r!p", "r!q", "c!p", ""} {
		r.wantHolder("failed over", names[i], at)
	}
	if e := r.get("user.u.moving"); e.State != mbox.Active || e.ACL != acl {
		t.Errorf("a mailbox that was in transfer: %+v", e)
	}
	r.write(activate("user.u.new", "r!p", acl, by("4", "r")))
	r.wantHolder("created before the replica is promoted", "user.u.new", "r!p")

	a := r.backend("a")
	a.Fence = Returned
	r.refused(PutBackend{a}, NotRefused)
	claimAll("a", mbox.Sync|mbox.Takeover|mbox.Permissive, mbox.Done)
	wantSame(t, r.m, restored(t, r.m))
}

func TestFenceOutlastsRemoval(t *testing.T) {
	r := newBackendRig(t)
	failOverAndRemove := func(name mbox.Server, at int64) {
		r.refused(PutBackend{Backend{Name: name, Fence: Returned, FencedAt: at, Successor: "r"}}, NotRefused)
		r.refused(RemoveBackend{name, r.backend(name).Index}, NotRefused)
	}
	if failOverAndRemove("a", 1); r.m.View().Standby("a") {
		t.Error("cluster version 4 keeps the fence")
	}
	r = rigAtVersion5(t)
	failOverAndRemove("a", 1)
	r.refused(RemoveBackend{Name: "a"}, NotRefused)
	if _, registered := r.m.View().Backend("a"); registered || len(slices.Collect(r.m.View().RegisteredBackends)) > 0 || !r.m.View().LockedOut("a") {
		t.Error("the backend must be unregistered and locked out")
	}
	r.wantOutcome(activate("user.u.old", "a!p", acl, by("1", "a", mbox.Sync)), mbox.Conflict)
	wantSame(t, r.m, restored(t, r.m))

	r.refused(PutBackend{Backend{Name: "a"}}, NotRefused)
	if b := r.backend("a"); b.Fence != Fenced || b.FencedAt != 1 || b.Successor != "r" {
		t.Errorf("added again: %+v", b)
	}
	for i := range maxRemoved + 1 {
		failOverAndRemove(mbox.Server(fmt.Sprint("b", i)), int64(i))
	}
	if v := r.m.View(); v.Fenced("b0") || !v.Fenced("b1") || !v.Fenced("a") {
		t.Error("only the oldest fence of a removed backend must be dropped")
	}
}

func TestReturnedBackendGetsOnlyMissingRecordsBack(t *testing.T) {
	back := FailOver{"r", "a", []mbox.Name{"user.lost", "user.present"}}
	prepare := func(r *rig, fence Fence) *rig {
		for _, name := range back.Names {
			r.write(activate(name, "r!p", acl, by("1", "r")))
		}
		r.mark(mbox.MarkMissing, "user.lost")
		r.refused(PutBackend{Backend{Name: "a", Fence: fence}}, NotRefused)
		return r
	}
	prepare(newBackendRig(t), Returned).refused(back, RefusedChanged) // cluster version 4
	prepare(rigAtVersion5(t), Fenced).refused(back, RefusedChanged)
	r := prepare(rigAtVersion5(t), Returned)
	r.refused(back, NotRefused)
	r.wantHolder("given back", "user.lost", "a!p")
	r.wantHolder("given back", "user.present", "r!p")
	if _, missing := r.m.View().Count("a"); missing != 1 {
		t.Errorf("%d records are missing on the returned backend, want 1", missing)
	}
	wantSame(t, r.m, restored(t, r.m))
}

func TestFenceStaysOnceUsersHaveSwitched(t *testing.T) {
	r := rigAtVersion5(t)
	r.refused(SetClusterVersion{Version8}, NotRefused)
	r.write(activate("user.u", "a!p", acl, by("1", "a")))
	r.refused(PutBackend{Backend{Name: "r", ReplicaOf: "a"}}, NotRefused)
	fenced := func() Backend { return Backend{Name: "a", Index: r.backend("a").Index, Fence: Fenced, Successor: "r"} }
	unfenced := func() Backend { return Backend{Name: "a", Index: r.backend("a").Index} }

	r.refused(PutBackend{fenced()}, NotRefused)
	r.refused(PutBackend{unfenced()}, NotRefused)

	r.refused(PutBackend{fenced()}, NotRefused)
	r.refused(FailOver{From: "a", To: "r", Names: []mbox.Name{"user.u"}}, NotRefused)
	r.refused(PutBackend{unfenced()}, RefusedDuplicate)
}
