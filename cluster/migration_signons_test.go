package cluster

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

// A backend that cannot sign on is named and stands against the takeover, until it has signed on at any node.
func TestBackendsThatCannotSignOn(t *testing.T) {
	t.Parallel()
	m := &murderRig{newRig(t), newOldMaster(t)}
	var mended atomic.Bool
	m.configure = func(c *Config) {
		id := c.NodeID
		c.Register = serving(migration.AskSignOns.Handle(func(context.Context, identity.Member, service.None) ([]admin.SignOn, error) {
			switch {
			case id == "c1":
				return []admin.SignOn{
					{Peer: netip.MustParseAddr("192.0.2.1"), Servers: []string{"192.0.2.1"}, Mechanism: "SCRAM-SHA-256", Signed: time.Minute},
					{Peer: netip.MustParseAddr("::ffff:192.0.2.2"), Failures: 3, Failed: time.Second, Reason: "left after the greeting"},
					{Peer: netip.MustParseAddr("192.0.2.9"), Failures: 3, Failed: time.Second}, // nobody whom we know
				}, nil
			case mended.Load():
				return []admin.SignOn{{Peer: netip.MustParseAddr("192.0.2.2"), Servers: []string{"192.0.2.2"}, Mechanism: "PLAIN", Signed: time.Millisecond}}, nil
			}
			return nil, nil
		}))
		if c.Role.Member() == Coordinator {
			c.Migration = &migration.Config{Master: "old.example:3905", Old: &oldClient{m.old}, Patience: 1, Quiet: 1}
			c.AuthorizedBackends = []mbox.Server{"192.0.2.1", "192.0.2.2", "192.0.2.3"}
		}
	}
	m.grow(1, 1)
	m.follow()
	p, err := m.plan(admin.MigrateTakeover, admin.MigrationRequest{})
	if err != nil || !slices.ContainsFunc(p.Obstacles, func(o admin.Obstacle) bool {
		return o.Level == admin.ObstacleStop && o.Subject == "192.0.2.2" && strings.Contains(o.Detail, "3 failed attempts: left after the greeting")
	}) {
		t.Errorf("%+v, %v", p, err)
	}
	known := m.status().Backends
	if len(known) != 2 || known[1].SignOnProblem == "" || known[0].SignOn != "SCRAM-SHA-256" || known[0].SignOnProblem != "" {
		t.Errorf("%+v", known)
	}
	if !slices.ContainsFunc(m.nodes["c1"].Findings(testContext(t)), func(f admin.Finding) bool { return f.Level == admin.LevelProblem && f.Subject == "192.0.2.2" }) {
		t.Error("doctor does not name it")
	}
	mended.Store(true)
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	if known := m.status().Backends; len(known) != 2 || known[1].SignOn != "PLAIN" || known[1].SignOnProblem != "" {
		t.Errorf("%+v", known)
	}
}
