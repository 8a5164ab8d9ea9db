package commands

import (
	"testing"

	"murder/cluster/pairs/failover"
	"murder/fsm"
)

func TestWaitForProtected(t *testing.T) {
	const active = failover.StateActive
	for name, c := range map[string]struct {
		pair failover.Status
		met  bool
	}{
		"protected":              {failover.Status{State: active, Replica: "r", Sync: fsm.SyncPrefer, Protected: true}, true},
		"being compared":         {failover.Status{State: active, Replica: "r", Sync: fsm.SyncPrefer}, false},
		"asynchronous":           {failover.Status{State: active, Replica: "r"}, false},
		"alone after a failover": {failover.Status{State: active, Sync: fsm.SyncPrefer}, false},
		"rejoining":              {failover.Status{Replica: "r", Job: &failover.Job{}}, false},
		"replaced permanently":   {failover.Status{Replica: "r", Job: &failover.Job{Finished: true}}, true},
	} {
		if err := checkProtected([]failover.Status{c.pair}); (err == nil) != c.met {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestPlanKeepsItsOwnChanged(t *testing.T) {
	for object, want := range map[string]string{`{"server":"be1"}`: "true", `{"changed":false}`: "false"} {
		if fields, err := withChanged([]byte(object), true); err != nil || string(fields["changed"]) != want {
			t.Errorf("%s: got %s, %v; want changed to be %s", object, fields, err, want)
		}
	}
}
