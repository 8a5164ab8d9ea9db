package fsm

import (
	"testing"

	"murder/internal/mbox"
)

func (r *rig) replaceBackend(b Backend) {
	r.t.Helper()
	old, _ := r.m.View().Backend(b.Name)
	b.Index = old.Index
	r.refused(PutBackend{b}, NotRefused)
}

func TestLifeCycleOfAPair(t *testing.T) {
	r := newJobRig(t)
	r.refused(SetClusterVersion{Version6}, NotRefused)
	for _, step := range []struct {
		change  Backend
		a, b    Pair
		moveEnd mbox.Server // of a move that names a
	}{
		{Backend{Name: "b"}, Pair{}, Pair{}, "a"},
		{Backend{Name: "b", ReplicaOf: "a"}, Pair{PairActive, "b"}, Pair{PairReplica, "a"}, "a"},
		{Backend{Name: "a", Fence: Fenced, Successor: "b"}, Pair{PairFailingOver, "b"}, Pair{PairReplica, "a"}, "a"},
		{Backend{Name: "b"}, Pair{PairFailedOver, "b"}, Pair{}, "b"},
		{Backend{Name: "a", Fence: Returned, Successor: "b"}, Pair{PairReturned, "b"}, Pair{}, "b"},
		{Backend{Name: "a", ReplicaOf: "b"}, Pair{PairReplica, "b"}, Pair{PairActive, "a"}, "b"},
		{Backend{Name: "b", Fence: Fenced, Successor: "a"}, Pair{PairReplica, "b"}, Pair{PairFailingOver, "a"}, "b"},
		{Backend{Name: "a"}, Pair{}, Pair{PairFailedOver, "a"}, "a"},
	} {
		r.replaceBackend(step.change)
		v := r.m.View()
		if v.Pair("a") != step.a || v.Pair("b") != step.b || v.MoveEnd("a") != step.moveEnd {
			t.Errorf("got %v, %v and %s; want %v, %v and %s", v.Pair("a"), v.Pair("b"), v.MoveEnd("a"), step.a, step.b, step.moveEnd)
		}
	}

	r.refused(RemoveBackend{"b", r.backend("b").Index}, NotRefused)
	if got := r.m.View().Pair("b"); got != (Pair{PairFailedOver, "a"}) {
		t.Errorf("after its removal: %v", got)
	}
}

func TestMoveStaysWithTheSuccessorAfterARejoin(t *testing.T) {
	for version, want := range map[uint32]mbox.Outcome{Version5: mbox.Conflict, Version6: mbox.Done} {
		r := newJobRig(t)
		r.refused(SetClusterVersion{version}, NotRefused)
		r.write(activate("user.jane", "c!p", acl, by("1", "c")))
		r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "user.jane from:c to:a")
		r.act(0, AssignItem, ItemReport{}, NotRefused)
		r.replaceBackend(Backend{Name: "a", Fence: Returned, Successor: "b"})
		r.replaceBackend(Backend{Name: "a", ReplicaOf: "b"})

		r.wantOutcome(activate("user.jane", "b!p", acl, by("2", "b")), want)
		if version == Version6 {
			r.wantHolder("after the copy was announced", "user.jane", "c!p")
		}
		if expected := r.m.View().ExpectedCopy("user.jane", "b"); expected != (version == Version6) {
			t.Errorf("version %d: ExpectedCopy is %v", version, expected)
		}
	}
}

func TestSwitchoverExcludesMovesThatFollowedAFailover(t *testing.T) {
	for version, want := range map[uint32]Refusal{Version5: NotRefused, Version6: RefusedDuplicate} {
		for _, move := range []string{"user.jane from:c to:a", "user.jane from:a to:c"} {
			for _, replica := range []mbox.Server{"new", "a"} {
				r := newJobRig(t)
				r.refused(SetClusterVersion{version}, NotRefused)
				r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, move)
				r.replaceBackend(Backend{Name: "a", Fence: Fenced, Successor: "b"})
				r.replaceBackend(Backend{Name: replica, ReplicaOf: "b"})

				r.refused(CreateJob{2, JobSpec{Limits: JobLimits{Parallel: 1}}}, NotRefused)
				r.refused(AddJobItems{2, []ItemSpec{SwitchoverItem("b", replica)}}, want)
			}
		}
	}
}
