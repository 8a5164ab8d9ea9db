package commands

import (
	"testing"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/fsm"
)

func TestWaitForProtected(t *testing.T) {
	const active = pairstatus.StateActive
	for name, c := range map[string]struct {
		pair pairstatus.Status
		met  bool
	}{
		"protected":              {pairstatus.Status{State: active, Replica: "r", Sync: fsm.SyncPrefer, Protected: true}, true},
		"being compared":         {pairstatus.Status{State: active, Replica: "r", Sync: fsm.SyncPrefer}, false},
		"asynchronous":           {pairstatus.Status{State: active, Replica: "r"}, false},
		"alone after a failover": {pairstatus.Status{State: active, Sync: fsm.SyncPrefer}, false},
		"rejoining":              {pairstatus.Status{Replica: "r", Job: &pairjob.Job{}}, false},
		"replaced permanently":   {pairstatus.Status{Replica: "r", Job: &pairjob.Job{Finished: true}}, true},
	} {
		if err := checkProtected([]pairstatus.Status{c.pair}); (err == nil) != c.met {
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
