package cyrus

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"murder/internal/hostcall"
	"murder/test/kit/harness"
)

// syncWatch has the files of a node's sync-watch. They outlive the node's disk.
type syncWatch struct{ dir, murderd string }

func (w *syncWatch) path(name string) string { return filepath.Join(w.dir, name) }

// gateScript takes the place of sync_client among the node's processes. The feeder starts the real program directly, so a stall
// closes that program's directory.
const gateScript = `#!/bin/sh
until [ -x %[1]s/real/sync_client ]; do sleep 0.05; done
exec %[1]s/real/sync_client "$@"
`

// RunSyncWatch runs `murderd sync-watch` with the node from its next start on, as murder-sync-watch.service does: as Cyrus's
// user, in the node's namespaces. It stops, hangs and dies with the node. Call it before that host's agent starts.
func (n *Node) RunSyncWatch(c *harness.Cluster, agent string) error {
	w := &syncWatch{dir: n.dir + "-watch", murderd: c.Program(agent)}
	n.watch = w
	c.Setenv(agent, hostcall.SocketVariable, w.path("socket"))

	return errors.Join(os.Mkdir(w.dir, 0o755), os.Chmod(w.dir, 0o777), os.Mkdir(w.path("real"), 0o755),
		os.WriteFile(w.path("gate"), fmt.Appendf(nil, gateScript, w.dir), 0o755),
		os.WriteFile(w.path("murderd"), nil, 0o600), // mount points: Cyrus's user may be unable to reach the build
		os.WriteFile(w.path("real/sync_client"), nil, 0o600))
}

// HasSyncWatch reports whether RunSyncWatch was called.
func (n *Node) HasSyncWatch() bool { return n.watch != nil }

// watchEnv has the variables of superviseScript.
func (n *Node) watchEnv() []string {
	if n.watch == nil {
		return nil
	}
	return []string{"SYNC_WATCH=" + n.watch.dir, "MURDERD=" + n.watch.murderd, "SYNC_CLIENT=" + n.program("sync_client")}
}

// SyncWatchLog returns the output of all the node's sync-watch processes so far.
func (n *Node) SyncWatchLog() string {
	log, _ := os.ReadFile(n.watch.path("log")) // absent before the first start
	return string(log)
}

// KillSyncWatch kills only that process. StartSyncWatch or the node's next start brings it back.
func (n *Node) KillSyncWatch() error { return n.endSyncWatch(syscall.SIGKILL) }

// StartSyncWatch returns when a new sync-watch listens.
func (n *Node) StartSyncWatch() error {
	if err := n.cmd.Process.Signal(syscall.SIGUSR1); err != nil {
		return err
	}
	return n.awaitSyncWatch()
}

func (n *Node) awaitSyncWatch() error {
	if n.watch == nil {
		return nil
	}

	for end := time.Now().Add(startTimeout); ; time.Sleep(10 * time.Millisecond) {
		c, err := net.Dial("unix", n.watch.path("socket"))
		if err == nil {
			return c.Close()
		}
		if time.Now().After(end) {
			return fmt.Errorf("sync-watch of %s does not start: %w\n%s", n.Name, err, n.SyncWatchLog())
		}
	}
}

func (n *Node) endSyncWatch(sig syscall.Signal) error {
	if n.watch == nil {
		return nil
	}
	return n.end(sig, "murderd")
}

// end signals the processes of one program, and waits until they have exited.
func (n *Node) end(sig syscall.Signal, program string) error {
	pids, err := n.Servers(program)
	if err != nil {
		return err
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // it may have exited
	}

	runs := func(pid int) bool {
		_, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)) // a zombie has none
		return err == nil
	}
	for end := time.Now().Add(stopTimeout); slices.ContainsFunc(pids, runs); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("%s of %s ignores %v:\n%s", program, n.Name, sig, n.tail(40))
		}
	}
	return nil
}

// StallReplication kills each sync_client of a node with sync-watch. Until ResumeReplication, also after a restart of the node,
// the master's next one hangs at its start, and no lane starts. Those of Exec are not affected.
func (n *Node) StallReplication() error {
	if err := os.Chmod(n.watch.path("real"), 0o700); err != nil || !n.Running() {
		return err
	}
	return n.end(syscall.SIGKILL, "sync_client")
}

// ResumeReplication undoes StallReplication.
func (n *Node) ResumeReplication() error { return os.Chmod(n.watch.path("real"), 0o755) }
