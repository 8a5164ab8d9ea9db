package relay

import (
	"cmp"
	"errors"
	"time"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
)

// From Cyrus 3.4 on, sync_client replicates the mailboxes of a log file in batches: one for each user, and one for all shared
// mailboxes. If that one fails, the next user's success replaces the error, and the changes are dropped (sync_support.c,
// split_user_mailboxes). A barrier would then confirm mail that the replica lacks. Sieve can file any delivery into a shared
// mailbox, so with fsm.SyncRequire the relay closes the connection instead, and Cyrus repeats the log file.
// With fsm.SyncPrefer it does so only a few times: a rename or a repair needs no more, and a corrupt mailbox must not hold up the others.

const (
	maxSharedRetries = 2
	// sharedRetryPause follows retries that have not helped.
	sharedRetryPause = time.Minute
)

// sharedRetries counts a backend's retries since the last complete log file or repair.
type sharedRetries struct {
	count  int
	gaveUp time.Time
}

func (s *sharedRetries) take(now time.Time) bool {
	if s.count >= maxSharedRetries {
		*s = sharedRetries{gaveUp: now}
	}
	if now.Sub(s.gaveUp) < sharedRetryPause {
		return false
	}
	s.count++
	return true
}

var errSkipped = errors.New("sync_client has skipped a shared mailbox")

// batch follows the commands since the last RESTART, which ends each batch that has succeeded.
type batch struct {
	first, last string // the mailboxes named
	shared      bool
	// wholeUser is set when a user is being copied. Cyrus drops no error of that, and sync_client -A sends no RESTART at all.
	wholeUser bool

	previous csync.Request
	known    *failure // the session's failure before the previous command
	open     *failure // the first refusal that may concern a shared mailbox, until its retry succeeds
}

// skips takes a command, and reports whether Cyrus has moved on from a failed shared mailbox. refused is the session's failure.
func (b *batch) skips(r csync.Request, refused *failure, ns mbox.Namespace) bool {
	b.recordResult(refused)
	b.previous = r

	switch r.Kind {
	case "RESTART": // with sync_cache_db_path, the next batch may need no lookup
		if b.open != nil && !b.wholeUser {
			return true
		}
		*b = batch{known: refused}
	case "GET USER":
		b.wholeUser = true
	case "GET MAILBOXES":
		repeated := r.Mailbox == b.first || r.Mailbox == b.last // after a rename, or a wrong checksum
		if b.shared && !b.wholeUser && !repeated && !isShared(ns, r.Mailbox) {
			return true
		}
		fallthrough
	case "APPLY MAILBOX", "APPLY RENAME", "GET FULLMAILBOX":
		b.first, b.last, b.shared = cmp.Or(b.first, r.Mailbox), r.Mailbox, b.shared || isShared(ns, r.Mailbox)
	}
	return false
}

// recordResult takes the result of the previous command. Every refused upload counts: with sync_cache_db_path, its mailbox has
// not been named yet. Cyrus retries none within a batch (sync_support.c, update_mailbox_once).
func (b *batch) recordResult(refused *failure) {
	failed := refused != nil && refused != b.known
	b.known = refused

	switch {
	case failed && b.open == nil && (b.shared || uploads(b.previous)):
		b.open = refused
	case !failed && b.open != nil && !uploads(b.previous) && b.open.repairedBy(b.previous):
		b.open = nil
	}
}

func isShared(ns mbox.Namespace, mailbox string) bool {
	return mailbox != "" && ns.SyncOwner(mbox.Name(mailbox)) == ""
}

// checkSkipped returns an error if the session must end before a command.
func (c *session) checkSkipped(r csync.Request) error {
	mode := c.host.State().SyncMode(c.backend)
	if mode == fsm.SyncOff {
		c.batch = batch{}
		return nil
	}

	if (isBarrier(r) || r.User == MarkerUser) && !c.batch.shared { // the end of a log file
		c.resetSharedRetries()
	}

	refused := c.dialogue.refused()
	skipped := c.batch.skips(r, refused, c.admin.Namespace())
	if !skipped {
		return nil
	}
	if mode == fsm.SyncPrefer && !c.isLane() { // a lane holds up nobody else
		if retry := c.takeSharedRetry(); !retry {
			c.batch = batch{known: refused}
			return nil
		}
	}

	c.dialogue.answered() // the replica owes no response
	c.backOff(cmp.Or(c.batch.open, refused))
	return errSkipped
}

func (c *session) takeSharedRetry() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.historyOf(c.backend).sharedRetries.take(time.Now())
}

func (c *session) resetSharedRetries() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.historyOf(c.backend).sharedRetries.count = 0
}
