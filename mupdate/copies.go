package mupdate

import (
	"errors"
	"fmt"

	"murder/internal/mbox"
)

var errFenced = errors.New("fenced after a failover")

// checkFence refuses a backend that a failover has fenced. With ctl_mboxlist -m in START, Cyrus then does not start.
func (c *conn) checkFence(server mbox.Server) error {
	view := c.srv.cfg.Directory.View()
	if v, ok := view.(CopyView); ok && server != "" && v.LockedOut(mbox.CurrentName(view, server)) {
		return fmt.Errorf("%s is %w: see murderctl backend return", server, errFenced)
	}
	return nil
}

// expectedCopy reports whether a push comes from a replica, or from the target of the mailbox's move. It must not learn
// the holder, whatever its identity permits: it would delete its copy.
func (c *conn) expectedCopy(view mbox.View, name mbox.Name) bool {
	v, ok := view.(CopyView)
	return ok && v.ExpectedCopy(name, c.syncing)
}
