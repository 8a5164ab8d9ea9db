//go:build cyrus

package moves

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

// A synchronous pair replicates through the latest release. Under load it is upgraded and switched over.
// test/install does that with packages and agents, but needs Docker.
func TestRollingUpgradeOfASynchronousPair(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	programs := must[string](t)(harness.Binaries())
	s := upgradingSite{modeSite{startRelaySite(t, harness.Options{Bin: harness.Latest().Programs(t), Frontends: 2},
		cyrus.Options{NoPush: true, Users: []string{"jane"}})}, programs}
	u, before := s.create(t, "jane")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	s.awaitSync(t, s.be1, "protected")
	load := u.Start(t, mailuser.Traffic{IMAP: s.Addr("f1", "imap"), LMTP: s.Addr("f2", "lmtp")})
	load.Await(t)

	s.run(t, "cluster", "upgrade", "--plan")
	s.upgrade(t, func() { load.Await(t) })
	s.run(t, "cluster", "status")

	s.run(t, "cluster", "finalize", "--plan")
	s.run(t, "cluster", "finalize", "--yes")
	s.awaitReplicated(t)
	s.awaitSync(t, s.be1, "protected")
	s.run(t, "backend", "replica", "list")
	s.run(t, "backend", "switch-over", s.be1.Server, "--now", "--yes")
	load.Await(t)

	load.Check(t, before, addresses(s.be2))
	s.awaitReplicated(t)
	if counts, err := load.Count(s.be1.Addr(cyrus.IMAPPort)); err != nil || len(counts.Lost) > 0 {
		t.Errorf("on the new replica: %+v, %v", counts, err)
	}
}

// upgradingSite is operated with newer programs than it was started with.
type upgradingSite struct {
	modeSite
	programs string
}

func (s upgradingSite) command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), filepath.Join(s.programs, "murderctl"), args...)
	cmd.Env = append(os.Environ(), "MURDER_ADMIN="+s.Env("C1_ADMIN"))
	return cmd
}

func (s upgradingSite) run(t *testing.T, args ...string) {
	t.Helper()
	out, err := s.command(t, args...).CombinedOutput()
	t.Logf("murderctl %s\n%s", strings.Join(args, " "), out)
	noError(t, err)
}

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
