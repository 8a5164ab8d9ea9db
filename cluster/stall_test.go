package cluster

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
)

// A learner that stops advancing is reported everywhere, whatever the cause, and is ready again once it has no leader to
// compare itself with.
func TestStalledLearnerIsReported(t *testing.T) {
	t.Parallel()
	var stuck sync.RWMutex // locked while f1 applies nothing
	r := newRig(t)
	registries := map[string]*prometheus.Registry{}
	r.configure = func(c *Config) {
		registries[c.NodeID] = prometheus.NewRegistry()
		c.Metrics = registries[c.NodeID]
		c.hooks.pacedAs = maxPaced // pacing must neither hide a stall nor look like one
		if c.NodeID == "f1" {
			c.hooks.alter = func(entry []byte) []byte {
				stuck.RLock()
				defer stuck.RUnlock()
				return entry
			}
		}
	}
	r.grow(1, 3)
	leader := r.nodes["c1"]
	ready := func(id string) bool { return r.nodes[id].Ready(t.Context(), admin.ReadyQuery{}).OK }
	unhealthy := func(id string) bool {
		return slices.ContainsFunc(leader.Healthy(t.Context()).Checks, func(c admin.Check) bool { return !c.OK && strings.HasSuffix(c.Name, id) })
	}
	metric := func(id, name string) (sum float64) {
		families, err := registries[id].Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if f.GetName() == name {
					sum += m.GetGauge().GetValue()
				}
			}
		}
		return sum
	}

	stuck.Lock()
	resume := sync.OnceFunc(stuck.Unlock)
	defer resume()
	r.forbid("c1", "f2") // f2 reaches the leader, but the leader does not reach f2
	write(t, leader, activate("user.missed"))
	for _, id := range []string{"f1", "f2"} {
		r.eventually(id+" is not ready", func() bool { return !ready(id) })
		r.eventually(id+" is in cluster health", func() bool { return unhealthy(id) })
		if !slices.ContainsFunc(leader.Findings(t.Context()), func(f admin.Finding) bool {
			return f.Subject == id && f.Level == admin.LevelProblem && strings.Contains(f.Detail, "has not advanced")
		}) {
			t.Errorf("doctor does not report %s", id)
		}
		r.eventually("the metrics report "+id, func() bool { // the leader's 10 s may begin later than the node's own
			return metric(id, "murder_map_stalled_seconds") > 0 && metric("c1", "murder_peer_stalled_seconds") > 0
		})
	}
	if !ready("f3") || unhealthy("f3") || metric("f3", "murder_map_stalled_seconds") != 0 {
		t.Error("f3 follows and is reported")
	}

	resume()
	r.eventually("f1 has recovered", func() bool { return ready("f1") && !unhealthy("f1") })
	r.kill("c1")
	r.eventually("f2 serves without a coordinator", func() bool { return ready("f2") })
}
