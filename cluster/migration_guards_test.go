package cluster

import (
	"slices"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/migration"
	"murder/fsm"
	"murder/internal/mbox"
)

// standsAgainst reports whether a plan names a backend.
func (m *murderRig) standsAgainst(do, backend string) bool {
	p, err := m.plan(do, admin.MigrationRequest{})
	return err == nil && slices.ContainsFunc(p.Obstacles, func(o admin.Obstacle) bool { return o.Subject == backend && o.Level != admin.ObstacleNote })
}

// A direct write from before the takeover stands against the end, whoever leads then.
func TestDirectWriterIsRemembered(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 3, 0)
	m.follow()
	m.eventually("a direct write is in the log", func() bool {
		m.old.write(at("user.b", "b2!default"))
		return m.waitLeader().State().Setting(fsm.SettingMigration+"-direct") != ""
	})
	m.change(admin.MigrateTakeover, admin.MigrationRequest{})
	former := m.waitLeader()
	for _, n := range m.nodes {
		if n != former {
			handOver(t, former, n)
			break
		}
	}
	m.eventually("the next leader names the backend", func() bool { return m.standsAgainst(admin.MigrateFinalize, "b2") })
}

// What has changed between two migrations is not counted against anybody.
func TestNoDirectWritesByFollowingAgain(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0)
	m.follow()
	m.change(admin.MigrateAbort, admin.MigrationRequest{})
	m.old.write(at("user.b", "b2!default"))
	m.follow()
	if backends := m.status().Backends; len(backends) > 0 {
		t.Errorf("%+v", backends)
	}
}

// A backend that the configuration has forgotten stands against the takeover.
func TestBackendThatMayNotWrite(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0, func(c *migration.Config) { c.Admits = func(s mbox.Server) bool { return s == "b1" } })
	m.old.write(at("user.a", "b1!default"))
	m.old.write(at("user.b", "b2!default"))
	m.follow()
	if b1, b2 := m.standsAgainst(admin.MigrateTakeover, "b1"), m.standsAgainst(admin.MigrateTakeover, "b2"); b1 || !b2 {
		t.Errorf("b1 is named: %v, b2: %v", b1, b2)
	}
}

// The old master lets a backend delete another's record. That is counted, for this cluster will not.
func TestForeignDeletionIsCounted(t *testing.T) {
	t.Parallel()
	m := startMurder(t, 1, 0)
	m.old.write(at("user.a", "b1!default"))
	m.follow()
	write(t, m.waitLeader(), mbox.Write{Kind: mbox.Delete, Name: "user.a", By: at("user.a", "b2!default").By})
	backends := m.status().Backends
	if !slices.ContainsFunc(backends, func(b admin.MigrationBackend) bool { return b.Server == "b2" && b.Refused.Count == 1 }) {
		t.Errorf("%+v", backends)
	}
}
