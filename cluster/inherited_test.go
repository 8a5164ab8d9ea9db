package cluster

import (
	"bytes"
	"errors"
	"testing"

	"murder/fsm"
)

func TestRestoreInheritsOnlyWhatALostClusterUsed(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.AutoFinalize, c.hooks.first = "never", fsm.Version6 }
	r.grow(1, 0)
	first, ctx := r.nodes["c1"], testContext(t)
	write(t, first, activate("user.anna")) // on b1

	var old, withdrawn bytes.Buffer
	if err := errors.Join(first.Backup(ctx, &old), first.propose(ctx, fsm.SetClusterVersion{Version: fsm.Version7})); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(first.propose(ctx, first.State().SetInherited(nil)), first.Backup(ctx, &withdrawn)); err != nil {
		t.Fatal(err)
	}

	second := startRig(t, 1, 0).nodes["c1"]
	for i, c := range []struct {
		node     *Node
		backup   []byte
		approved bool
	}{{first, old.Bytes(), false}, {second, withdrawn.Bytes(), false}, {second, old.Bytes(), true}} {
		report, err := c.node.Restore(ctx, bytes.NewReader(c.backup), true)
		if err != nil || c.node.State().Approved("b1") != c.approved || (len(report.Inherited) == 1) != c.approved {
			t.Errorf("restore %d: %+v, %v", i, report, err)
		}
	}
}
