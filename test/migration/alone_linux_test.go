//go:build cyrus

package migration

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// alone tells a story again in a process that has a network of its own, and reports whether this is that process.
func alone(t *testing.T) bool {
	t.Helper()
	const here = "MURDER_MIGRATION_ALONE"
	if os.Getenv(here) == t.Name() {
		if err := shell("ip link set lo up; mount --make-rprivate /; mkdir -p /run/netns; mount -t tmpfs none /run/netns"); err != nil {
			t.Fatal(err)
		}
		return true
	}
	cyrus.Require(t, "ip", "nsenter")
	t.Parallel()
	bin, err := harness.Binaries()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=0")
	cmd.Env = append(os.Environ(), here+"="+t.Name(), "MURDER_BIN="+bin)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGTERM}
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output() // a long story shows where it is
	if err := cmd.Run(); err != nil {
		t.Errorf("in a network of its own: %v", err)
	}
	return false
}
