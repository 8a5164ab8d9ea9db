package relay

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/csync"
	"murder/internal/mbox"
)

// When a change fails, sync_client reconnects without a pause and repeats the same log file (sync_client.c, do_daemon). No
// later change is replicated meanwhile. The relay spaces out these attempts, and reports the cause.

const (
	maxBackoff = 8 * time.Second
	maxRefused = 100
	// stuckMargin is how late the next failure may be before the backend counts as repaired.
	stuckMargin = 5 * time.Second
)

// stuck is a series of sessions of one backend that have ended in a failed change.
type stuck struct {
	failure     *failure // the latest; nil if its cause is on the backend
	count       int
	first, last time.Time
	took        time.Duration // how long the latest session ran
}

// after returns the series with one more session, which ran from began until now.
func (s stuck) after(f *failure, began, now time.Time) stuck {
	next := stuck{failure: f, count: s.count + 1, first: s.first, last: now, took: now.Sub(began)}
	repeated := f != nil && s.failure != nil && *f == *s.failure
	if began.Sub(s.last) > maxBackoff+stuckMargin || !repeated && next.took > stuckMargin {
		next.count, next.first = 1, now
	}
	return next
}

// backoff is zero after one failure, which is normal when a mailbox is renamed during its replication.
func (s stuck) backoff() time.Duration {
	if s.count < 2 {
		return 0
	}
	return min(time.Second<<min(s.count-2, 8), maxBackoff)
}

func (s stuck) current(now time.Time) bool {
	return s.count > 2 && now.Sub(s.last) < s.backoff()+2*s.took+stuckMargin
}

func (s stuck) cause(backend, replica mbox.Server) string {
	f := s.failure
	if f == nil {
		return fmt.Sprintf("sync_client on %s fails repeatedly, although %s refuses nothing", backend, replica)
	}

	what := "a change"
	switch {
	case f.Mailbox != "" && (uploads(f.Request) || f.Kind == "GET MAILBOXES"):
		what = fmt.Sprintf("mailbox %q, or a folder that changed with it", f.Mailbox)
	case f.Mailbox != "":
		what = fmt.Sprintf("mailbox %q", f.Mailbox)
	case f.User != "":
		what = fmt.Sprintf("a change of user %q", f.User)
	}
	return fmt.Sprintf("%s refuses %s: %.200q", replica, what, f.Kind+": "+f.reply)
}

// isTaken reports whether the replica has refused a mailbox for its name or unique ID.
func (f *failure) isTaken() bool { return f != nil && strings.Contains(f.reply, "IMAP_MAILBOX_MOVED") }

// repair never advises a deletion or sync_client: the replica's copy may be the only one.
func (s stuck) repair(backend, replica mbox.Server) string {
	f := s.failure
	switch {
	case f == nil:
		return fmt.Sprintf("read sync_client's errors in the mail log of %s, and check that its partitions are mounted; "+
			`for "no tombstone", see docs/reference/replication-manual-setup.md#if-the-log-says-no-tombstone`, backend)
	case f.isTaken():
		return fmt.Sprintf(`%s has another mailbox with that name or unique ID: see docs/runbooks/failover.md#if-a-name-was-reused`, replica)
	case f.Partition != "":
		return fmt.Sprintf("on %s, check that %q is in imapd.conf, mounted, writable and not full; its mail log has the cause. "+
			"Replication resumes automatically", replica, "partition-"+f.Partition)
	}
	return fmt.Sprintf("on %s, check that the partitions of %s exist, and are mounted, writable and not full; its mail log has the cause. "+
		"Replication resumes automatically", replica, backend)
}

// backOff records that a session ends in a failed change, and delays the next one. It reports whether it has waited.
func (c *session) backOff(f *failure) bool {
	c.failing.Do(func() { // both directions can notice the failure
		pause := c.recordFailure(f, time.Now())
		c.delayed.Store(pause > 0)
		if pause > 0 && f.isTaken() {
			c.resolveCycles([]mbox.Name{mbox.Name(f.Mailbox)})
			c.releaseID(mbox.Name(f.Mailbox))
		}
		sleep(c.ctx, pause)
	})
	return c.delayed.Load()
}

func (c *session) recordFailure(f *failure, now time.Time) (pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.historyOf(c.backend)
	if !c.began.Before(b.stuck.last) { // otherwise it is no retry: a restart of the replica ends many sessions at once
		b.stuck = b.stuck.after(f, c.began, now)
	}
	if b.stuck.current(now) {
		c.logRefusal(c.backend, b.stuck.cause(c.backend, c.replica))
	}
	return b.stuck.backoff()
}

// recordResult ends the series when the replica accepts the command that it had refused. It lists refused mailboxes for the
// leader's comparison, because Cyrus drops a shared one from its log if a user's change succeeds after it (sync_support.c,
// split_user_mailboxes).
func (c *session) recordResult(accepted, refused csync.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.historyOf(c.backend)
	if b.stuck.failure != nil && b.stuck.failure.repairedBy(accepted) {
		b.stuck = stuck{}
	}

	if name := mbox.Name(refused.Mailbox); name != "" {
		others := slices.DeleteFunc(b.refused, func(n mbox.Name) bool { return n == name })
		b.refused, b.lastRefused = append(others[max(0, len(others)-maxRefused+1):], name), time.Now()
	}
}

func (s *Service) stuckFindings() (list []admin.Finding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for backend, b := range s.history {
		if !b.stuck.current(time.Now()) {
			continue
		}
		if replica, ok := Target(s.host.State(), backend); ok {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replication-refused", Subject: string(backend), CausedBy: string(replica),
				Urgency: admin.UrgencyNow, Since: b.stuck.first, Detail: b.stuck.cause(backend, replica), Next: b.stuck.repair(backend, replica),
				Impact: fmt.Sprintf("%s has no working replica: no later change is replicated, so new mail would be lost with its disks.", backend)})
		}
	}
	return list
}
