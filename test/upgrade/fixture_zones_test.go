package upgrade

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// From cluster version 6 on, a fixture also has zones, a synchronous pair and reused names.
const (
	nodeZone    = "north"
	reusedInbox = "user.reused"
	vacantInbox = "user.vacant"
)

var backendZones = map[mbox.Server]string{"be1.rig.test": "north", "be2.rig.test": "south"}

func readState(t *testing.T, path string) *fsm.View {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()

	m, err := fsm.ReadSnapshot(f)
	must(t, err)
	return m.View()
}

// currentState reads a running cluster's state from a new backup.
func currentState(t *testing.T, c *harness.Cluster) *fsm.View {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	ctl(t, c, "backup save", path)
	return readState(t, path)
}

func recordZonesAndSync(t *testing.T, c *harness.Cluster, active *cyrus.Node) {
	t.Helper()
	for server, zone := range backendZones {
		ctl(t, c, "backend set", string(server), "--zone", zone)
	}

	wait.NoError(t, patience, func() error { // refused until the pair replicates in its new direction
		_, err := c.Murderctl(t.Context(), "c1", "backend", "replica", "sync", active.Server, "require")
		return err
	})
}

// recordReuses deletes two inboxes, and creates one of them again.
func recordReuses(t *testing.T, c *harness.Cluster, active *cyrus.Node) {
	t.Helper()
	for _, name := range []string{reusedInbox, vacantInbox} {
		runIMAP(t, active, user, "CREATE "+name, "SETACL "+name+" cyrus x", "DELETE "+name)
	}
	runIMAP(t, active, user, "CREATE "+reusedInbox)

	wait.Until(t, patience, "the new inbox's unique ID", func() bool {
		r, _ := currentState(t, c).Reuse(reusedInbox)
		return r.State == fsm.ReuseVerified
	})
}

// checkZonesAndSync covers what a restore must bring back too.
func checkZonesAndSync(t *testing.T, name string, v *fsm.View) {
	t.Helper()
	for server, zone := range backendZones {
		b, _ := v.Backend(server)
		if b.Zone != zone {
			t.Errorf("%s: %s is in zone %q, want %q", name, server, b.Zone, zone)
		}
		if mode := v.SyncMode(server); mode != fsm.SyncRequire {
			t.Errorf(safety.Violation+"%s: the replication mode of %s is %q", name, server, mode)
		}
	}
}

func checkNodesAndReuses(t *testing.T, name string, v *fsm.View) {
	t.Helper()
	if n, _ := v.Node("f1"); n.Zone() != nodeZone || n.Addressing() == "" {
		t.Errorf("%s: f1 has the attributes %v", name, n.Attributes)
	}

	if r, _ := v.Reuse(vacantInbox); r.State != fsm.ReuseVacant {
		t.Errorf(safety.Violation+"%s: the deleted inbox is tracked as %+v", name, r)
	}
	isReused := func(r fsm.Reuse) bool { return r.Name == reusedInbox && r.ID.Known() && r.ID.UIDValidity != 0 }
	if rows := v.ReusesAt("be2.rig.test", fsm.ReuseVerified); !slices.ContainsFunc(rows, isReused) {
		t.Errorf(safety.Violation+"%s: the reused inboxes are %+v", name, rows)
	}
}
