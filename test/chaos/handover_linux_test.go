package chaos

import (
	"bufio"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// A tie-breaker hands leadership back under load, also when a possible successor dies or hangs.
func TestTieBreakerHandsOver(t *testing.T) {
	long(t)
	r := newReport(t)
	c := harness.Start(t, harness.Options{Args: []string{"--demo-backends", "0", "--set", "c2/cluster.tie_breaker=true"}})
	elected := func(kind string, harm, repair func(id string) error) fault {
		return fault{kind: kind, do: func(s *storm) error {
			must(t, s.retry(func() error { return s.ctl("cluster", "transfer", "c2") }))
			must(t, harm("c1"))
			c.AwaitOutput(t, "c3", "status", "the leader is c3")
			must(t, s.goOn(20))
			return repair("c1")
		}}
	}

	newStorm(r, c, r.rand()).run([]fault{
		elected("tie-breaker leads, a successor is killed", c.Kill, c.Start),
		elected("tie-breaker leads, a successor hangs", c.Pause, c.Resume),
	})
}

// A leader with a slow disk hands over under load, but not while all disks are slow.
func TestSlowDiskHandsOver(t *testing.T) {
	long(t)
	r := newReport(t)
	c := harness.Start(t, harness.Options{Args: []string{"--demo-backends", "0"}})

	newStorm(r, c, r.rand()).run([]fault{{kind: "slow disk on the leader, then on all", do: func(s *storm) error {
		first, begun := leaderOf(t, c), time.Now()
		defer delayFlushes(t, c.PID(first))()
		c.AwaitOutput(t, "f1", "doctor", "slow-disk "+first)
		t.Logf("doctor names %s after %s", first, time.Since(begun))
		must(t, c.AwaitOtherLeader(s.ctx, first))
		t.Logf("another leads after %s", time.Since(begun))
		before := c.AwaitOutput(t, "f1", "events --kind node", "because its disk is slow")

		for _, id := range c.Coordinators() {
			if id != first {
				defer delayFlushes(t, c.PID(id))()
			}
		}
		c.AwaitOutput(t, "f1", "doctor", "slow-disk c1", "slow-disk c2", "slow-disk c3")
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
			must(t, s.goOn(1))
		}

		const handover = "is handing leadership"
		if after := c.AwaitOutput(t, "f1", "events --kind node", handover); strings.Count(after, handover) > strings.Count(before, handover) {
			t.Errorf("a handover although all disks are slow:\n%s", after)
		}
		return nil
	}}})
}

// delayFlushes makes each flush of a process take 300 ms longer, until restore is called.
func delayFlushes(t *testing.T, pid int) (restore func()) {
	t.Helper()
	cmd := exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_exit=300000",
		"-p", strconv.Itoa(pid))
	cmd.SysProcAttr = harness.ChildAttr()
	stderr, err := cmd.StderrPipe()
	must(t, err)
	if err := cmd.Start(); err != nil {
		t.Skipf("needs strace: %v", err)
	}
	restore = sync.OnceFunc(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
	})
	t.Cleanup(restore)

	if line, _ := bufio.NewReader(stderr).ReadString('\n'); !strings.Contains(line, " attached") {
		t.Skipf("needs permission to trace a node: %s", line)
	}
	return restore
}
