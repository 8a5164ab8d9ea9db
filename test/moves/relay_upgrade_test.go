//go:build cyrus

package moves

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/pairstatus"
	"murder/fsm"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// Two pairs with agents run the latest release: one is synchronous, and nobody has chosen the other's mode. Under load they are
// upgraded as the manual says, and the first is switched over. test/install does that with packages, but needs Docker.
func TestRollingUpgradeOfTwoPairs(t *testing.T) {
	t.Parallel()
	s, pairs := startReleasedPairs(t)
	chosen, unset := pairs[0], pairs[1]
	awaitMail := func() {
		for _, p := range pairs {
			p.Await(t)
		}
	}
	awaitMail()

	for _, id := range []string{"c1", "c2", "c3", "f1", "f2"} {
		if out, err := s.checkConfig(t, id, "--ask"); err != nil {
			t.Fatalf("the check on %s: %v\n%s", id, err, out)
		}
	}
	s.run(t, "cluster", "upgrade", "--plan")
	s.upgrade(t, awaitMail)
	s.run(t, "cluster", "status")

	s.awaitSync(t, chosen.backend, "protected")
	s.awaitPair(t, unset.backend, "is still asynchronous", func(st pairstatus.Status) bool { return st.Sync == "" && st.SyncPending })
	plan := s.run(t, "cluster", "finalize", "--plan")
	if !strings.Contains(plan, unset.backend.Server+willBeSynchronous) || strings.Contains(plan, chosen.backend.Server) {
		t.Errorf("the plan must name only %s", unset.backend.Server)
	}

	s.run(t, "cluster", "finalize", "--yes")
	for _, p := range pairs {
		pairAwait(t, p.backend.Name+" has lanes", func() error {
			log := p.backend.SyncWatchLog()
			return pairCheck(strings.Contains(log, "replicating in lanes"), log)
		})
		s.awaitFinalized(t, p.backend)
	}
	awaitMail()

	s.run(t, "backend", "switch-over", chosen.backend.Server, "--now", "--yes")
	chosen.backend, chosen.replica = chosen.replica, chosen.backend
	awaitMail()

	for _, p := range pairs {
		p.Check(t, p.before, addresses(p.backend))
		s.awaitFinalized(t, p.backend)
		if counts, err := p.Count(p.replica.Addr(cyrus.IMAPPort)); err != nil || len(counts.Lost) > 0 {
			t.Errorf(safety.Violation+"on the replica %s: %+v, %v", p.replica.Name, counts, err)
		}
	}
	s.run(t, "backend", "replica", "list")
	s.run(t, "cluster", "verify")
}

const willBeSynchronous = " will get synchronous replication"

type loadedPair struct {
	loadedUser
	replica *cyrus.Node
}

// startReleasedPairs returns a pair with the mode prefer, and one that was only declared. sync-watch is already the new one,
// because installing the package restarts it.
func startReleasedPairs(t *testing.T) (upgradingSite, []*loadedPair) {
	requireBarriers(t)
	released, users := harness.Latest().Programs(t), []string{"jane", "kim"}
	s := upgradingSite{programs: must[string](t)(harness.Binaries())}
	s.relaySite = startRelaySite(t, harness.Options{Bin: released, Frontends: 2}, cyrus.Options{Backends: 4, NoPush: true, Users: users})
	servers := s.rig.Backends()
	s.ctl(t, "backend", "replica", "set", servers[2].Server, "--on", servers[3].Server)

	for _, n := range servers {
		agent := "a" + n.Name
		s.Use(agent, s.programs)
		noError(t, n.RunSyncWatch(s.Cluster, agent))
		s.Use(agent, released)
		s.useAgent(t, n, agent)
	}

	var pairs []*loadedPair
	for i, name := range users {
		u, backend := mailuser.User{Name: name}, servers[2*i]
		noError(t, u.Create(addresses(backend), mailuser.Small))
		before := must[mailuser.Picture](t)(u.Picture(addresses(backend)))
		s.awaitPair(t, backend, "is replicated", reachedNow())
		if i == 0 {
			s.ctl(t, "backend", "replica", "sync", backend.Server, "prefer")
			s.awaitSync(t, backend, "protected")
		}

		load := u.Start(t, mailuser.Traffic{IMAP: s.Addr(fmt.Sprint("f", 1+i), "imap"), LMTP: s.Addr(fmt.Sprint("f", 2-i), "lmtp")})
		pairs = append(pairs, &loadedPair{loadedUser{load, before, backend}, servers[2*i+1]})
	}
	return s, pairs
}

// reachedNow returns a test for a replica that has all that its backend has now.
func reachedNow() func(pairstatus.Status) bool {
	now := time.Now()
	return func(st pairstatus.Status) bool { return st.Lag != nil && st.Lag.Reached.After(now) }
}

// awaitFinalized waits for the state that the changelog promises. Only a new pair gets automatic failover.
func (s upgradingSite) awaitFinalized(t *testing.T, backend *cyrus.Node) {
	t.Helper()
	reached := reachedNow()
	s.awaitPair(t, backend, "is protected with prefer, without automatic failover", func(st pairstatus.Status) bool {
		return reached(st) && st.Sync == fsm.SyncPrefer && st.Protected && st.AutoSeconds == 0
	})
}

// upgradingSite is operated with newer programs than it was started with.
type upgradingSite struct {
	modeSite
	programs string
	env      []string // the nodes' additional environment
}

func (s upgradingSite) command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), filepath.Join(s.programs, "murderctl"), args...)
	cmd.Env = append(os.Environ(), "MURDER_ADMIN="+s.Env("C1_ADMIN"))
	return cmd
}

func (s upgradingSite) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.command(t, args...).CombinedOutput()
	t.Logf("murderctl %s\n%s", strings.Join(args, " "), out)
	noError(t, err)
	return string(out)
}

// checkConfig runs the new release's check on a node's file.
func (s upgradingSite) checkConfig(t *testing.T, id string, flags ...string) (string, error) {
	args := append([]string{"config", "check", "--config", s.configOf(id)}, flags...)
	cmd := exec.CommandContext(t.Context(), filepath.Join(s.programs, "murderd"), args...)
	cmd.Env = append(cmd.Environ(), s.env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s upgradingSite) configOf(id string) string { return filepath.Join(s.Dir, id, "murderd.toml") }

// upgrade runs "cluster upgrade", and restarts the nodes that it names in a pipe. It calls check after each.
func (s upgradingSite) upgrade(t *testing.T, check func()) {
	names, w, err := os.Pipe()
	noError(t, err)
	defer names.Close()

	var out strings.Builder
	cmd := s.command(t, "cluster", "upgrade", "--stable", "1s", "--exec", "echo {node} >&3")
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &out, &out, []*os.File{w}
	noError(t, cmd.Start())
	w.Close()

	restarted := 0
	for lines := bufio.NewScanner(names); lines.Scan(); restarted++ {
		id := lines.Text()
		noError(t, s.Stop(id))
		s.Use(id, s.programs)
		noError(t, s.Launch(id))
		check()
	}

	err = cmd.Wait()
	t.Log(out.String())
	if err != nil || restarted != len(s.Nodes()) {
		t.Fatalf("%d of %d nodes were restarted: %v", restarted, len(s.Nodes()), err)
	}
}
