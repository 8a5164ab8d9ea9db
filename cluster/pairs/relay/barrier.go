package relay

import (
	"crypto/rand"
	"strconv"
	"strings"
	"time"
)

// A barrier shows that the replica has all mail that a backend stored before it. The relay writes two entries into the backend's
// sync log (barrier_serve.go), and waits until sync_client sends both, in that order, on one connection. The first, a subscription,
// has the barrier's number. The second deletes a user, which sync_client does last in each log file: after the subscriptions, it
// still retries the mailboxes that have failed (sync_support.c, sync_do_reader). If one fails again, it reconnects.

const (
	barrierPrefix = "barrier-"
	// Each barrier costs the backend two disk syncs. While none returns they are spaced out, because sync_client reads a log in
	// quadratic time (sync_support.c, sync_action_list_add).
	minBarrierGap, maxBarrierGap = 10 * time.Millisecond, 30 * time.Second
	// repeatAfter is when a barrier may be lost: it came too early to count, or took another relay.
	repeatAfter = 250 * time.Millisecond
)

// barrierLog is the state of one backend's barriers at this relay. They are numbered from 1, and each covers the earlier ones.
type barrierLog struct {
	prefix string // unique, because the sync log also has the barriers of other relays

	wanted   uint64 // the highest that a caller waits for
	issued   uint64 // the last one sent to the backend
	answered uint64 // the last one that it has confirmed
	failed   uint64 // the last one that it has not confirmed
	arrived  uint64 // the last one that sync_client has sent
	passed   uint64
	rounds   rounds

	issuedAt time.Time
	silentAt time.Time // when the first was issued since one last returned
}

// barrierReader is what one connection has sent of the barriers.
type barrierReader struct {
	seen bool
	// rolling is set once the connection is known to carry the sync log. With sync_rightnow_channel, the imapd that takes a
	// barrier also sends it, past the log, but always before it responds (imapd.c, cmd_syncapply).
	rolling bool
	begun   uint64
}

func newBarrierLog() barrierLog {
	return barrierLog{prefix: barrierPrefix + strings.ToLower(rand.Text()[:12]) + "-"}
}

// want returns the barrier that covers what the backend has stored so far.
func (l *barrierLog) want() uint64 {
	l.wanted = l.issued + 1
	return l.wanted
}

// due returns when the next barrier should be issued, if callers are waiting.
func (l *barrierLog) due() time.Time {
	gap, needed := minBarrierGap, l.wanted
	if l.rounds.left > 0 {
		needed = max(needed, l.rounds.next)
	}
	if needed <= l.issued {
		gap = repeatAfter
	}
	if !l.silentAt.IsZero() {
		gap = max(gap, l.issuedAt.Sub(l.silentAt)/8)
	}
	return l.issuedAt.Add(min(gap, maxBarrierGap))
}

// issue returns the name of the next barrier. Its result must be recorded before another is issued.
func (l *barrierLog) issue(now time.Time) string {
	l.issued, l.issuedAt = l.issued+1, now
	if l.silentAt.IsZero() {
		l.silentAt = now
	}
	return l.prefix + strconv.FormatUint(l.issued, 10)
}

func (l *barrierLog) recordResult(err error) {
	if err != nil {
		l.failed = l.issued
	} else {
		l.answered = l.issued
	}
}

// begin takes the first entry of a barrier. It reports whether the one before is missing, although the backend has confirmed
// it. Cyrus could then not write to its log, because sync_client keeps the order of these entries.
func (l *barrierLog) begin(r *barrierReader, name string) (gap bool) {
	if !r.seen {
		r.seen, l.silentAt = true, time.Time{}
	}

	digits, ours := strings.CutPrefix(name, l.prefix)
	n, err := strconv.ParseUint(digits, 10, 64)
	if !ours || err != nil || n > l.issued {
		return false
	}

	gap = r.rolling && n > r.begun+1 && n-1 > l.failed
	r.rolling = r.rolling || l.failed < n && n <= l.answered
	r.begun = max(r.begun, n)
	return gap
}

// end takes the second entry. sync_client sends it once for all barriers of a log file.
func (l *barrierLog) end(r *barrierReader, renamed bool) {
	if !r.rolling {
		return
	}
	safe := l.rounds.arrive(r.begun, l.issued, renamed)
	l.arrived, l.passed, l.silentAt = max(l.arrived, r.begun), max(l.passed, safe), time.Time{}
}
