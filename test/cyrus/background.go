package cyrus

import "sync"

// Background starts one of Cyrus's tools as this node would, such as a rolling sync_client. stop kills it and waits for that.
func (n *Node) Background(tool string, args ...string) (stop func(), err error) {
	cmd := n.rig.view.supervise(append([]string{n.program(tool), "-C", n.dir + "/imapd.conf"}, args...)...)
	n.place(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
	}), nil
}
