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

// pushesCopy reports whether a push names its expected copy of a mailbox that is active elsewhere. Its FIND and ACTIVATE then need
// no quorum: a refusal deletes nothing, and the map ignores such a write. The view is no older than the push's LIST.
//
// Cyrus: a replica sends both for each of its mailboxes, one at a time (ctl_mboxlist.c, pop_mupdate_cb).
func (c *conn) pushesCopy(view mbox.View, e mbox.Entry) bool {
	elsewhere := e.State == mbox.Active && !e.Transfer && !e.Missing && e.Location.Server() != c.current(c.syncing)
	return c.push != nil && !c.push.script && elsewhere && c.expectedCopy(view, e.Name)
}
