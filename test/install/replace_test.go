//go:build cyrus

package install

import (
	"strings"
	"testing"
)

// TestPatchAndReplace reboots every host under load. It then puts a new machine in the place of a backend that has failed
// over, and of a replica.
func TestPatchAndReplace(t *testing.T) {
	s := newJoinSite(t)
	s.step("coordinators and a frontend", s.startCluster)
	lost, survivor := s.cyrusHost("be1"), s.cyrusHost("be1r")
	s.step("a protected pair", func() {
		s.joinBackend(lost, survivor)
		s.joinReplica(lost, survivor)
	})
	s.step("every host is patched", func() { s.patchEveryHost(lost, survivor) })

	s.frontend.run("murderctl user add u1", password) // unlike jane, this user has no mail yet
	s.deliver("u1", 1)
	s.coordinator.until(protected, "murderctl backend replica list")
	s.coordinator.run("murderctl backend replica auto be1.example.org --off") // the test is the operator
	s.step("a sync_client that the master has disabled", func() {
		lost.until("running", "systemctl show --property SubState murder-sync-watch")
		lost.run("while kill -9 $(pidof sync_client); do sleep 1; done")
		lost.until("", "pidof sync_client")
		s.coordinator.until(protected, "murderctl backend replica list")
	})

	next := s.g.steps("runbooks/failover.md", "Replace a lost server")
	invite := strings.NewReplacer("be1r", "be1r.example.org", "be1", "be1.example.org").Replace(strings.TrimSpace(next()))
	s.join = strings.TrimSpace(next())
	replace := func() {
		s.coordinator.until(invite, "murderctl doctor || true")
		fresh, join := s.cyrusHost("be1"), s.joinCommand(invite)
		fresh.succeeds(join, "problems: 0")
		s.coordinator.until(protected, "murderctl backend replica list")
		fresh.succeeds(messages, survivor.run(messages))
		fresh.succeeds("cyrus quota", "5000", "team news")
		fresh.keeps(snapshot, func() { fresh.succeeds(join, "needs no changes", "problems: 0") })
	}

	s.step("a lost backend", func() {
		s.host(patience, "docker", "rm", "-f", "-v", lost.name)
		s.coordinator.until("fail-over done", "murderctl backend fail-over be1.example.org --is-off --yes")
		s.deliver("u1", 2)
		s.coordinator.succeeds(invite+" 2>&1 >/dev/null", "gives up any mail that only its disks have")
		replace()
	})
	s.step("a lost replica", func() {
		s.host(patience, "docker", "rm", "-f", "-v", lost.name)
		replace()
	})
	s.step("a switchover to the new machine", func() {
		s.frontend.run("systemctl restart murderd; murderctl wait --timeout 2m")
		s.coordinator.run("murderctl backend switch-over be1r.example.org --yes") // it must not wait for a transport map
		s.deliver("u1", 3)
	})
}
