//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// startClosingSite has two users, and a fence program that waits for powerOff.
func startClosingSite(t *testing.T) (s autoSite, stopReplication func()) {
	s = startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim", "lee"}})
	program := fmt.Sprintf("#!/bin/sh\ncd %s; echo \"$1\" >>fenced; while test -e fenced; do sleep 0.1; done\n", s.dir)
	noError(t, os.WriteFile(filepath.Join(s.dir, "fence"), []byte(program), 0o700))

	stopReplication = s.detachReplication(t)
	s.as(t, s.be1, "cyrus", "CREATE user.kim default", "CREATE user.lee default")
	s.awaitDelivery(t, "kim", "before")
	s.awaitReplicated(t)
	return s, stopReplication
}

func (s autoSite) powerOff(t *testing.T) {
	t.Helper()
	fenced := filepath.Join(s.dir, "fenced")
	pairAwait(t, "the fence program runs", func() error {
		_, err := os.Stat(fenced)
		return err
	})
	s.be1.Kill()
	noError(t, os.Remove(fenced))
}

func chmodSpool(t *testing.T, n *cyrus.Node, mode string) {
	t.Helper()
	noError(t, exec.Command("chmod", "-R", mode, filepath.Join(n.Dir(), "spool")).Run())
}

// Markers stall while the spool is read-only. That time does not count as lag, even after the leader's tests are interrupted.
func TestAutomaticFailoverOfReadOnlySpool(t *testing.T) {
	t.Parallel()
	for _, event := range []string{"election", "crash"} {
		t.Run(event, func(t *testing.T) {
			t.Parallel()
			s, stopReplication := startClosingSite(t)
			stopReplication()
			s.deliver(t, "kim", "late", 250)
			chmodSpool(t, s.be1, "u-w")
			s.deliver(t, "kim", "deferred", 451)
			s.awaitLag(t, "markers stall", func(l supervisor.Lag) bool { return l.Seconds > 17 })

			if event == "crash" {
				s.be1.Kill()
			} else {
				noError(t, s.Kill("c1"))
				noError(t, s.Start("c1"))
			}
			s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
			s.powerOff(t)
			s.awaitDelivery(t, "kim", "after")

			s.status(t, s.be1, "the return waits", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
			s.AwaitEqual(t)
			chmodSpool(t, s.be1, "u+w")
			noError(t, s.be1.Start())
			s.status(t, s.be2, "be1 is the replica", func(st pairstatus.Status) bool { return st.Replica == s.be1.Server })
			s.wantMail(t, "kim", "INBOX", "before", "after", "late")
		})
	}
}

// Cyrus keeps running and markers keep arriving, so only the spool's return can start a comparison.
func TestRestoredSpoolIsCompared(t *testing.T) {
	t.Parallel()
	s, _ := startClosingSite(t)
	spool := filepath.Join(s.be1.Dir(), "spool")
	noError(t, exec.Command("cp", "-a", spool, spool+".backup").Run())
	s.deliver(t, "lee", "newer", 250)
	s.awaitReplicated(t)

	noError(t, os.Rename(spool, spool+".lost"))
	s.deliver(t, "kim", "deferred", 451)
	s.awaitDoctor(t, "opens no sampled mailbox")
	s.awaitReplicated(t)

	noError(t, os.RemoveAll(spool)) // Cyrus may have created it
	noError(t, os.Rename(spool+".backup", spool))
	s.awaitLag(t, "the replica is ahead", func(l supervisor.Lag) bool { return l.Ahead.First == "user.lee" })
}
