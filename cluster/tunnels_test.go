package cluster

import (
	"testing"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
)

func TestAgentCutOffFromLeader(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = stableLeader
	r.grow(3, 1)
	leader := r.waitLeader()
	token, err := leader.CreateToken(testContext(t), admin.TokenRequest{Role: "agent"})
	if err != nil {
		t.Fatal(err)
	}
	agent := r.open(r.config("a1", identity.Agent))
	if err := agent.Join(testContext(t), token.Token); err != nil {
		t.Fatal(err)
	}
	r.writeAsBackend(agent, "user.before")

	r.separate("a1", false, leader.cfg.NodeID)
	r.writeAsBackend(agent, "user.during")
	mustHave(t, agent, "user.during")
	mustHave(t, leader, "user.during")

	for _, c := range []struct {
		client, via, target string
		allowed             bool
	}{
		{"a1", "c2", "c1", true},
		{"c1", "c2", "a1", true},
		{"c1", "c2", "c3", false},
		{"f1", "c2", "c1", false},
		{"a1", "c2", "f1", false},
		{"a1", "f1", "c1", false},
		{"removed", "c2", "c1", false},
		{"a1", "c2", leader.Address(), false},
	} {
		if _, ok := (agentTunnels{c.via, leader.State}).Target(identity.Member{Node: c.client}, c.target); ok != c.allowed {
			t.Errorf("tunnel from %s through %s to %s: allowed is %v", c.client, c.via, c.target, ok)
		}
	}
}
