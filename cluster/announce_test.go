package cluster

import (
	"testing"

	"murder/fsm"
)

func TestOwnAttributesNeedVersion6(t *testing.T) {
	t.Parallel()
	const addressing = "namespace.virtdomains=true"
	r := newRig(t)
	r.configure = func(c *Config) {
		c.AutoFinalize, c.hooks.first, c.Zone, c.Addressing = "never", fsm.Version5, "north", addressing
	}
	r.grow(1, 1)
	c1 := r.waitLeader()
	record := func() fsm.Node {
		rec, _ := c1.State().Node("f1")
		return rec
	}

	r.eventually("f1 has registered", func() bool { return record().State == fsm.NodeActive })
	if rec := record(); len(rec.Attributes) > 0 {
		t.Errorf("at version 5, f1 has %v", rec.Attributes)
	}

	if err := c1.propose(testContext(t), fsm.SetClusterVersion{Version: fsm.Version6}); err != nil {
		t.Fatal(err)
	}
	r.eventually("f1 has its attributes", func() bool { return record().Zone() == "north" && record().Addressing() == addressing })
}
