package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// smallSite is c1 and f1, with an inbox for u1.
func smallSite(t *testing.T) (context.Context, *harness.Cluster) {
	c := harness.Start(t, harness.Options{Coordinators: 1, Args: []string{"--demo-backends", "1"}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	succeed(t, c.AwaitBackends(ctx))
	root, err := imapline.Login(c.Addr("f1", "imap"), "cyrus", "labpass")
	succeed(t, err)
	defer root.Close()
	_, err = root.OK("CREATE user.u1")
	succeed(t, err)
	return ctx, c
}

func deliverToU1(t *testing.T, c *harness.Cluster) {
	t.Helper()
	mta, err := lmtpline.Dial(c.Addr("f1", "lmtp"))
	succeed(t, err)
	defer mta.Close()
	replies, err := mta.Deliver("Subject: test\r\n\r\ntext\r\n", "u1")
	if err != nil || !strings.HasPrefix(replies[0].String(), "250") {
		t.Fatalf("delivery: %v, %v", replies, err)
	}
}

func awaitInLog(t *testing.T, ctx context.Context, file, text string) {
	t.Helper()
	await(t, ctx, file, func() error {
		log, err := os.ReadFile(file)
		if err == nil && !strings.Contains(string(log), text) {
			return fmt.Errorf("lacks %q", text)
		}
		return err
	})
}

func TestEarlyReloadIsAppliedBeforeJoining(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i, role := range []string{"coordinator", "agent"} {
		f.start(role, role, i+1)
		log := filepath.Join(f.dir, role+".log")
		awaitInLog(t, ctx, log, "msg=starting")
		succeed(t, f.run[role].Process.Signal(syscall.SIGHUP))
		awaitInLog(t, ctx, log, "reloaded")
	}
}

func TestReloadsFromStartToExit(t *testing.T) {
	t.Parallel()
	ctx, c := smallSite(t)
	for _, id := range []string{"f1", "c1"} {
		succeed(t, c.Stop(id))
		var node *os.Process
		c.Spawn = func(_ string, cmd *exec.Cmd) error {
			err := cmd.Start()
			node = cmd.Process
			return err
		}
		succeed(t, c.Launch(id))
		log := filepath.Join(c.Dir, id+".out")
		awaitInLog(t, ctx, log, "msg=starting")
		go func() {
			for node.Signal(syscall.SIGHUP) == nil {
				time.Sleep(5 * time.Millisecond)
			}
		}()
		succeed(t, c.AwaitReady(ctx, id))
		succeed(t, node.Signal(syscall.SIGTERM))
		if code, err := c.Ended(ctx, id); code != 0 || err != nil {
			t.Fatalf("%s: exit %d, %v", id, code, err)
		}
		awaitInLog(t, ctx, log, "msg=stopped")
	}
}

func TestLogReaderFails(t *testing.T) {
	t.Parallel()
	ctx, c := smallSite(t)
	r, w, err := os.Pipe()
	succeed(t, err)
	defer w.Close()
	defer r.Close()
	go w.Write(make([]byte, 2<<20)) // keeps the pipe full
	succeed(t, c.Stop("f1"))
	c.Spawn = func(_ string, cmd *exec.Cmd) error {
		cmd.Stderr = w
		return cmd.Start()
	}
	succeed(t, c.Start("f1"))
	deliverToU1(t, c)

	r.Close()
	await(t, ctx, "dropped lines", func() error {
		m, err := c.Metrics(ctx, "f1")
		if n := m["murder_log_dropped_lines_total"]; err == nil && n == 0 {
			return fmt.Errorf("%v are counted", n)
		}
		return err
	})
	deliverToU1(t, c)

	// Other commands exit silently, as in any pipeline.
	dump := exec.CommandContext(ctx, binary(t), "config", "dump", "--config", c.Env("F1_CONFIG"))
	dump.Stdout = w
	if err := dump.Run(); err == nil || err.Error() != "signal: broken pipe" {
		t.Errorf("config dump into a closed pipe: %v", err)
	}
}
