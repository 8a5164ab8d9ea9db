package relay

import (
	"errors"
	"strings"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
)

// From Cyrus 3.4 on, sync_client replicates the mailboxes of a log file in batches: one for each user, and one for all shared
// mailboxes. If that one fails, the next user's success replaces the error, and the changes are dropped (sync_support.c,
// split_user_mailboxes). A barrier would then confirm mail that the replica lacks. Sieve can file any delivery into a shared
// mailbox, so with fsm.SyncRequire the relay closes the connection instead, and Cyrus repeats the log file.

var errSkipped = errors.New("sync_client has skipped a shared mailbox")

// batch follows the commands since the last RESTART, which ends each batch that has succeeded.
type batch struct {
	first, last string // the mailboxes named
	shared      bool
}

// skips takes a command, and reports whether Cyrus has moved on from a failed shared mailbox. refused is the session's failure.
func (b *batch) skips(r csync.Request, refused *failure, ns mbox.Namespace) bool {
	switch r.Kind {
	case "RESTART": // with sync_cache_db_path, the next batch may need no lookup
		*b = batch{}
		return refused != nil && updates(refused.Request) && isShared(ns, refused.Mailbox)
	case "GET MAILBOXES":
		repeated := r.Mailbox == b.first || r.Mailbox == b.last // after a rename, or a wrong checksum
		if b.shared && !repeated && !isShared(ns, r.Mailbox) {
			return true
		}
	case "APPLY MAILBOX", "GET FULLMAILBOX":
	default:
		return false
	}

	if b.first == "" {
		b.first = r.Mailbox
	}
	b.last, b.shared = r.Mailbox, b.shared || isShared(ns, r.Mailbox)
	return false
}

func updates(r csync.Request) bool { return r.Kind == "APPLY MAILBOX" || uploads(r) }

// isShared counts a deleted folder as its user's, as Cyrus does (mboxname.c, mbname_from_intname).
func isShared(ns mbox.Namespace, mailbox string) bool {
	_, name := mbox.Name(mailbox).Split()
	if ns.IsDeleted(name) {
		_, rest, _ := strings.Cut(string(name), ".")
		name = mbox.Name(rest)
	}
	_, personal := name.User()
	return name != "" && !personal
}

// checkSkipped returns an error if the session must end before a command.
func (c *session) checkSkipped(r csync.Request) error {
	if c.host.State().SyncMode(c.backend) != fsm.SyncRequire {
		c.batch = batch{}
		return nil
	}

	refused := c.dialogue.refused()
	skipped := c.batch.skips(r, refused, c.admin.Namespace())
	if !skipped {
		return nil
	}
	c.dialogue.answered() // the replica owes no response
	c.backOff(refused)
	return errSkipped
}
