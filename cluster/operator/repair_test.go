package operator

import (
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
)

func TestResolveWithAnOlderNode(t *testing.T) {
	t.Parallel()
	m := fsm.New()
	do := func(c fsm.Command) {
		t.Helper()
		if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}
	resolve := func(holder string, force bool) error {
		r := repair{req: admin.RepairRequest{Do: admin.DoResolve, Holder: holder, Force: force}, view: m.View(), name: "user.a"}
		r.cur, _ = r.view.Get(r.name)
		return r.decide()
	}
	do(fsm.RegisterNode{Node: fsm.Node{ID: "c1", MinCluster: 1, MaxCluster: 4}})
	do(fsm.RegisterNode{Node: fsm.Node{ID: "f1", MinCluster: 1, MaxCluster: 3}})
	do(fsm.MailboxWrite{Write: act("user.a", "b1!p", "s1")})
	do(fsm.MailboxWrite{Write: act("user.a", "b2!p", "s2")})
	for _, holder := range []string{"b1", "b2"} {
		if err := resolve(holder, false); err == nil || !strings.Contains(err.Error(), "older node (f1)") {
			t.Errorf("for %s: %v, want a refusal that names f1", holder, err)
		}
		if err := resolve(holder, true); err != nil {
			t.Errorf("for %s with --force: %v", holder, err)
		}
	}
	do(fsm.RegisterNode{Node: fsm.Node{ID: "f1", MinCluster: 1, MaxCluster: 4}})
	if err := resolve("b2", false); err != nil {
		t.Errorf("all nodes upgraded, version not final: %v", err)
	}
}
