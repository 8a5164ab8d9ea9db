package relay

import (
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/csync"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// When a change fails, sync_client reconnects without a pause and repeats the same log file (sync_client.c, do_daemon). No
// later change is replicated meanwhile. The relay spaces out these attempts, and reports the cause.

const (
	maxBackoff = 8 * time.Second
	maxRefused = 100
	// maxStuckFindings is for each backend. More users than that have one cause.
	maxStuckFindings = 4
	// stuckMargin is how late the next failure may be before the backend counts as repaired.
	stuckMargin = 5 * time.Second
)

// stuck is a series of sessions of one backend that have ended in a failed change.
type stuck struct {
	failure     *failure // the latest; nil if its cause is on the backend
	count       int
	first, last time.Time
	took        time.Duration // how long the latest session ran

	subject  csync.Request // what sync_client last worked on
	crashed  bool
	overlong mbox.Name // the cause of the crash, if known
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

// isTaken reports whether the replica has refused a mailbox for its name or unique ID.
func (f *failure) isTaken() bool { return f != nil && strings.Contains(f.reply, "IMAP_MAILBOX_MOVED") }

// backOff records that a session ends in a failed change, and delays the next one. It reports whether it has waited.
func (c *session) backOff(f *failure) bool {
	c.failing.Do(func() { // both directions can notice the failure
		if f == nil && c.removeHollow() {
			return
		}

		pause := c.recordFailure(f, time.Now())
		c.delayed.Store(pause > 0 && !c.isLane()) // the feeder spaces out its retries
		if pause > 0 && f.isTaken() {
			c.resolveCycles([]mbox.Name{mbox.Name(f.Mailbox)})
			c.releaseID(mbox.Name(f.Mailbox))
		}
		if pause > 0 && f != nil && f.reply == serverExited {
			c.placeFailed(f)
		}
		if pause > 0 && f.lacksKeywordSlot() {
			c.removeOldKeywords(mbox.Name(f.Mailbox))
		}
		if c.delayed.Load() {
			sleep.For(c.ctx, pause)
		}
	})
	return c.delayed.Load()
}

func (c *session) recordFailure(f *failure, now time.Time) (pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.failures
	if !c.began.Before(b.stuck.last) { // otherwise it is no retry: a restart of the replica ends many sessions at once
		b.stuck = b.stuck.after(f, c.began, now)
		b.stuck.subject = c.lookup.latest()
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
	if f := c.failures; f.stuck.failure != nil && f.stuck.failure.repairedBy(accepted) {
		f.stuck = stuck{}
	}
	b := c.historyOf(c.backend)
	b.quotas.record(c.replica, accepted, refused)

	if name := mbox.Name(refused.Mailbox); name != "" {
		others := slices.DeleteFunc(b.refused, func(n mbox.Name) bool { return n == name })
		b.refused, b.lastRefused = append(others[max(0, len(others)-maxRefused+1):], name), time.Now()
	}
}

func (s *Service) stuckFindings() (list []admin.Finding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for backend, b := range s.history {
		replica, active := Target(s.host.State(), backend)
		if !active {
			continue
		}

		current := b.currentFailures(time.Now())
		for _, f := range current[:min(len(current), maxStuckFindings)] {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replication-refused", Subject: string(backend), CausedBy: string(replica),
				Urgency: admin.UrgencyNow, Since: f.stuck.first, Detail: f.stuck.cause(backend, replica), Names: f.stuck.names(),
				Diagnosis: f.stuck.diagnose(s.admin.Namespace(), backend, replica), Impact: f.impact(backend)})
		}
	}
	return list
}
