package cluster

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
)

// The end is not declared while a Cyrus frontend follows the old master, and when that dies the frontend is named.
func TestFrontendsBehindTheOldMaster(t *testing.T) {
	t.Parallel()
	m := &murderRig{newRig(t), newOldMaster(t)}
	var both atomic.Bool
	m.configure = func(c *Config) {
		id := c.NodeID
		c.Register = serving(migration.AskFollowers.Handle(func(context.Context, identity.Member, service.None) ([]netip.Addr, error) {
			switch {
			case id == "f1":
				return []netip.Addr{netip.MustParseAddr("::ffff:192.0.2.1")}, nil
			case both.Load():
				return []netip.Addr{netip.MustParseAddr("192.0.2.2")}, nil
			}
			return nil, nil
		}))
		if c.Role.Member() == Coordinator {
			c.Migration = &migration.Config{Master: "old.example:3905", Old: &oldClient{m.old}, Patience: 1, Quiet: 1, Frontends: []string{"192.0.2.1", "192.0.2.2"}}
		}
	}
	m.grow(1, 1)
	m.follow()
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	p, err := m.plan(admin.MigrateFinalize, admin.MigrationRequest{})
	if err != nil || len(p.Obstacles) != 1 || p.Obstacles[0].Level != admin.ObstacleStop || p.Obstacles[0].Subject != "192.0.2.2" {
		t.Errorf("%+v, %v", p, err)
	}
	m.old.die()
	m.eventually("doctor names it", func() bool {
		return slices.ContainsFunc(m.nodes["c1"].Findings(testContext(t)), func(f admin.Finding) bool {
			return f.Level == admin.LevelProblem && f.Subject == "192.0.2.2" && strings.Contains(f.Detail, "bounces mail")
		})
	})
	both.Store(true)
	m.eventually("all follow this cluster", func() bool {
		return !slices.ContainsFunc(m.status().Frontends, func(f admin.MigrationFrontend) bool { return !f.Follows || f.Problem != "" })
	})
	m.change(admin.MigrateFinalize, admin.MigrationRequest{})
}
