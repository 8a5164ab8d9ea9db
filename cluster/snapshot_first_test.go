package cluster

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/internal/mbox"
)

func TestLargeMapJoinsBySnapshot(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 0)
	leader := r.waitLeader()
	for i := range 30 {
		var acl strings.Builder
		for range 3000 {
			acl.WriteString(rand.Text() + "\tlr\t")
		}
		w := activate(fmt.Sprint("shared.", i))
		w.ACL = mbox.ACL(acl.String())
		write(t, leader, w)
	}
	if err := leader.engine.Load().keep(); err != nil {
		t.Fatal(err)
	}
	saved := leader.engine.Load().stores.SnapshotIndex()

	for id, role := range map[string]identity.Role{"c2": identity.Coordinator, "f1": identity.Frontend} {
		token, err := leader.CreateToken(testContext(t), admin.TokenRequest{Role: string(role)})
		if err != nil {
			t.Fatal(err)
		}
		n := r.open(r.config(id, role))
		if err := n.Join(testContext(t), token.Token); err != nil {
			t.Fatal(err)
		}

		if first, err := n.engine.Load().stores.Log.FirstIndex(); err != nil || first <= saved {
			t.Errorf("%s replayed the log from %d, despite a snapshot at %d (%v)", id, first, saved, err)
		}
	}
	r.equalDigests()
}
