//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// delayFence makes the fence program wait for a server until release is called.
func (s autoSite) delayFence(t *testing.T, n *cyrus.Node) (release func()) {
	t.Helper()
	program := fmt.Sprintf("#!/bin/sh\ncd %s; echo \"$1\" >>fenced; while test -e \"$1\"; do sleep 0.1; done\n", s.dir)
	noError(t, os.WriteFile(filepath.Join(s.dir, "fence"), []byte(program), 0o700))
	noError(t, os.WriteFile(filepath.Join(s.dir, n.Server), nil, 0o600))
	return func() { noError(t, os.Remove(filepath.Join(s.dir, n.Server))) }
}

func (s autoSite) awaitFenceRuns(t *testing.T, servers ...string) {
	t.Helper()
	pairAwait(t, fmt.Sprint("the fence program has run for ", servers), func() error {
		text, _ := os.ReadFile(filepath.Join(s.dir, "fenced"))
		return pairCheck(slices.Equal(strings.Fields(string(text)), servers), string(text))
	})
}

// Two backends die together, and the power switch of the first is slow.
func TestAutomaticFailoverOfSeveralBackends(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 2}, cyrus.Options{Users: []string{"kim", "lee"}, Backends: 4})
	be3, be4 := s.rig.Node("be3"), s.rig.Node("be4")
	s.declareAsync(t, be3.Server, be4.Server)
	for _, n := range []*cyrus.Node{be4, be3} {
		noError(t, n.Extend(s.imapdConf, s.cyrusConf))
		n.Kill()
		noError(t, n.Start())
	}
	for user, n := range map[string]*cyrus.Node{"kim": s.be1, "lee": be3} {
		s.as(t, n, "cyrus", "CREATE user."+user)
		s.awaitDelivery(t, user, "before")
		s.awaitReplicaOf(t, n)
	}
	release := s.delayFence(t, s.be1)

	// For all that the leader knows, f2 is cut off together with both backends.
	noError(t, s.Pause("f2"))
	s.killForFailover(t, s.be1, be3)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.awaitDoctor(t, "f2 does not respond, and may still reach it")
	s.wantUntouched(t)

	noError(t, s.Kill("f2")) // its host now refuses connections
	s.awaitFenceRuns(t, s.be1.Server)
	s.ctl(t, "backend", "replica", "auto", be3.Server, "--after", "2s")
	s.awaitDelivery(t, "lee", "after")
	s.deliver(t, "kim", "deferred", 451)

	release()
	s.awaitDelivery(t, "kim", "after")
	s.awaitFenceRuns(t, s.be1.Server, be3.Server)
	s.wantMail(t, "kim", "INBOX", "before", "after")
	s.wantMail(t, "lee", "INBOX", "before", "after")
}

// The leader dies after the fence. When the job resumes, the fault has moved to the replica, and then the backend is back.
func TestResumedAutomaticFailoverLooksAgain(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim"}, NoPush: true})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)
	release := s.delayFence(t, s.be1)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.killForFailover(t, s.be1)
	s.awaitFenceRuns(t, s.be1.Server)

	noError(t, s.Kill("c1"))
	release()
	s.be2.Kill()
	noError(t, s.Start("c1"))
	s.status(t, s.be1, "the job waits", func(st pairstatus.Status) bool {
		return st.Job != nil && strings.Contains(st.Job.Error, s.be2.Server+" does not respond")
	})

	noError(t, s.be1.Start())
	s.awaitDelivery(t, "kim", "back")
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "back")
	s.awaitFenceRuns(t, s.be1.Server)
}
