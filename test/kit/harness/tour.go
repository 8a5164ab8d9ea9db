package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"murder/test/kit/loopback"
)

// Tour plays the guided tour of `murderd dev` and returns what it wrote if it did not end well.
func Tour(ctx context.Context) error {
	bin, err := Binaries()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "murder-tour")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	net, err := loopback.ClaimOrWait()
	if err != nil {
		return err
	}
	defer func() { _ = net.Release() }()
	cmd := exec.CommandContext(ctx, filepath.Join(bin, "murderd"), "dev", "--dir", dir, "--tour", "--once", "--net", net.Prefix())
	cmd.SysProcAttr = ChildAttr()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("the tour: %w\n%s", err, out)
	}
	return nil
}
