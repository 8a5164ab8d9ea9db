package fsm

import (
	"testing"

	"murder/internal/mbox"
)

func TestTargetOfAMoveGainsNoFolder(t *testing.T) {
	for version, holder := range map[uint32]mbox.Location{4: "be2!p", Version5: ""} {
		r := newJobRig(t)
		r.m.clusterVersion = version
		r.write(activate("user.jane", "be1!p", acl, by("1", "be1")))
		r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "user.jane from:be1 to:be2")
		r.act(0, AssignItem, ItemReport{}, NotRefused)
		r.wantOutcome(mbox.Write{Kind: mbox.Reserve, Name: "user.jane.old", Location: "be2!p", By: by("2", "be2")}, mbox.Done)
		r.wantOutcome(activate("user.jane.old", "be2!p", acl, by("2", "be2")), mbox.Done)
		r.wantHolder("a parent that the target has created", "user.jane.old", holder)
	}
}

func TestMoveFollowsAFailover(t *testing.T) {
	for version, target := range map[uint32]mbox.Server{4: "be2", Version5: "r"} {
		r := newJobRig(t)
		r.m.clusterVersion = version
		r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "user.jane from:be1 to:be2")
		r.act(0, AssignItem, ItemReport{}, NotRefused)
		r.refused(PutBackend{Backend{Name: "r", ReplicaOf: "be2"}}, NotRefused)
		r.refused(PutBackend{Backend{Name: "be2", Fence: Fenced, Successor: "r"}}, NotRefused)
		if got := r.m.View().Serving("be2"); got != "be2" {
			t.Errorf("during the failover, %s serves", got)
		}
		promoted := r.backend("r")
		promoted.ReplicaOf = ""
		r.refused(PutBackend{promoted}, NotRefused)
		if v := r.m.View(); v.Serving("be2") != "r" || v.MoveTarget("user.jane") != target || r.m.moveTarget("user.jane") != target {
			t.Errorf("version %d: %s serves, and the copy is expected on %s", version, v.Serving("be2"), v.MoveTarget("user.jane"))
		}
	}
}
