package grants

import (
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestMistypedNameReplacesNoGrant(t *testing.T) {
	m := fsm.New()
	_, err := m.Apply(1, fsm.AppendBatch(nil, 0, []fsm.Envelope{
		{Command: fsm.SetClusterVersion{Version: fsm.Version7}},
		{Command: fsm.PutBackend{Backend: fsm.Backend{Name: "b1.test"}}}}))
	if err != nil {
		t.Fatal(err)
	}

	type servers = []mbox.Server
	for _, c := range []struct {
		have, want servers
		accepted   bool
	}{
		{servers{"*"}, servers{"b1"}, false},
		{servers{"*"}, servers{"b1.test"}, true},
		{servers{"b1.test"}, servers{"*"}, true},
		{nil, servers{"new.test"}, true},
		{servers{"mistyped", "new.test"}, servers{"new.test"}, true},
	} {
		if err := checkReplacement(m.View(), c.have, c.want); (err == nil) != c.accepted {
			t.Errorf("from %v to %v: %v", c.have, c.want, err)
		}
	}
}
