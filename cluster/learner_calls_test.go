package cluster

import (
	"testing"

	"murder/cluster/admin"
	"murder/cluster/members/membership"
	"murder/cluster/members/rollback"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
)

func TestLearnersCannotManageTheCluster(t *testing.T) {
	t.Parallel()
	r, ctx := startRig(t, 1, 1), testContext(t)
	if err := r.open(r.config("a1", identity.Agent)).Join(ctx, r.token(identity.Agent)); err != nil {
		t.Fatal(err)
	}
	r.equalDigests()

	for id, other := range map[string]string{"f1": "a1", "a1": "f1"} {
		n := r.nodes[id]
		refused := func(call string, req membership.Request) {
			c1 := fsm.Node{ID: "c1", Address: r.nodes["c1"].Address()}
			_, err := service.Method[membership.Request, service.None]{Name: call}.Call(ctx, n.host, c1, req)
			wantRefusal(t, id+" "+call+" "+req.Do, err, "only coordinators")
		}
		for _, call := range []string{"authority", "join", "finalize", "transfer", "drain", rollback.Call.Name} {
			refused(call, membership.Request{})
		}
		refused("member", membership.Request{Do: "remove", Node: other})
		refused("member", membership.Request{Do: "promote", Node: id})

		_, err := n.CreateToken(ctx, admin.TokenRequest{Role: "agent"})
		wantRefusal(t, id+" creates a token", err, "on a coordinator")
	}
}
