package cluster

import (
	"bytes"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

func TestRepairRefusesAClaimThatWasNotInThePlan(t *testing.T) {
	t.Parallel()
	n, ctx := startRig(t, 1, 0).nodes["c1"], testContext(t)
	claim := func(server string) {
		t.Helper()
		w := mbox.Write{Kind: mbox.Activate, Name: "user.a", Location: mbox.Location(server + "!p"), By: by(server, server)}
		if _, err := n.Write(ctx, []mbox.Write{w}); err != nil {
			t.Fatal(err)
		}
	}
	claim("b1")
	claim("b2")
	req := admin.RepairRequest{Do: admin.DoResolve, Name: "user.a", Holder: "b1"}
	plan, err := n.Repair(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	claim("b3")
	if _, err := n.Repair(ctx, req.Applying(plan)); err == nil || len(n.Conflicts()) != 2 || len(n.ConflictsBetween("b3", "b1")) != 1 {
		t.Fatalf("got %v and conflicts %+v", err, n.Conflicts())
	}
	if plan, err = n.Repair(ctx, req); err == nil {
		_, err = n.Repair(ctx, req.Applying(plan))
	}
	if err != nil || len(n.Conflicts()) != 0 {
		t.Errorf("got %v and conflicts %+v", err, n.Conflicts())
	}
}

func TestRestoreLeavesChangesAfterItsPlanAlone(t *testing.T) {
	t.Parallel()
	n, ctx := startRig(t, 1, 0).nodes["c1"], testContext(t)
	write(t, n, activate("user.deleted"))
	var backup bytes.Buffer
	if err := n.Backup(ctx, &backup); err != nil {
		t.Fatal(err)
	}
	write(t, n, activate("user.planned"))
	plan, err := n.Restore(ctx, bytes.NewReader(backup.Bytes()), false)
	if err != nil {
		t.Fatal(err)
	}
	write(t, n, activate("user.later"), mbox.Write{Kind: mbox.Delete, Name: "user.deleted", By: activate("user.deleted").By})
	if now, err := n.Restore(ctx, bytes.NewReader(backup.Bytes()), false); err != nil || now.Fingerprint == plan.Fingerprint {
		t.Errorf("the fingerprint has not changed: %+v, %v", now, err)
	}
	done, err := n.RestoreAsOf(ctx, &backup, true, plan.Index)
	if err != nil || done.Fingerprint != plan.Fingerprint || done.Deletes != 1 || strings.Join(done.LeftAlone, " ") != "user.deleted user.later" {
		t.Errorf("%+v, %v", done, err)
	}
	if _, ok := n.View().Get("user.later"); !ok || n.View().Len() != 1 {
		t.Errorf("%swant only user.later, got %d records", safety.If(!ok), n.View().Len())
	}
}
