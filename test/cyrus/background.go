package cyrus

import (
	"context"
	"sync"
	"time"
)

// Background starts one of Cyrus's tools as this node would, such as a rolling sync_client. stop kills it and waits for that.
func (n *Node) Background(tool string, args ...string) (stop func(), err error) {
	cmd := n.rig.view.supervise(n.cyrus.root, append([]string{n.program(tool), "-C", n.dir + "/imapd.conf"}, args...)...)
	n.place(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
	}), nil
}

// Daemon is Background for an entry in the DAEMON section of cyrus.conf: the tool is started again whenever it exits.
func (n *Node) Daemon(tool string, args ...string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	root, args := n.cyrus.root, append([]string{n.program(tool), "-C", n.dir + "/imapd.conf"}, args...)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			cmd := n.rig.view.supervise(root, args...)
			if n.place(cmd); cmd.Start() == nil {
				keep := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() }) // it may have exited
				_ = cmd.Wait()
				keep()
			}
			select {
			case <-ctx.Done():
			case <-time.After(500 * time.Millisecond):
			}
		}
	})
	return func() { cancel(); running.Wait() }
}
