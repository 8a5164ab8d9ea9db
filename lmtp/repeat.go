package lmtp

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"murder/internal/mbox"
)

// An MTA that gets no reply sends a stored message again. Cyrus suppresses that by Message-ID, Date and folder (lmtpd.c,
// deliver_mailbox), but its database is optional, stays on one server, and is written after the message. So a frontend searches
// for the first copy (repeat_search.go) of any message that may be a retry. This file decides which those are.

const (
	// retryAge is more than mail normally spends in an MTA, and less than any MTA's retry interval.
	retryAge = 30 * time.Second
	// searchLimit is for one recipient, and searchBudget for one transaction, and for one account in a minute.
	searchLimit, searchBudget = 5 * time.Second, 15 * time.Second
	// patientLimit is for a likely retry, which would otherwise be deferred for minutes.
	patientLimit = 30 * time.Second
	// A user's account pays only for searches that take longer than slowSearch.
	slowSearch = 250 * time.Millisecond
	maxMarks   = 4096
	// deferralAge covers an MTA's first retries. Older mail is delivered without a complete search.
	deferralAge = 15 * time.Minute

	// Each backend has these accounts too, which are no valid mailbox names.
	delayedMail, failedLogins mbox.Name = ".delayed", ".failed"
)

// identify adds a missing Message-ID and Date that are the same in every attempt. Cyrus would add both anyway, so this breaks no
// other DKIM signature, but with new values each time (lmtpengine.c, savemsg). The hash covers the MTA's Received field. In Date
// it separates two messages with one Message-ID from the same second, because Cyrus compares the text.
func (m *message) identify() {
	if m.ids.queued == 0 || m.ids.hasMessageID && m.ids.date != 0 {
		return
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, m.content()); err != nil {
		return // sendTo reports it
	}

	sum := hash.Sum(nil)[:16]
	if !m.ids.hasMessageID {
		m.ids.message = fmt.Sprintf("%x@content.invalid", sum)
		m.head = fmt.Appendf(m.head, "Message-ID: <%s>\r\n", m.ids.message)
	}
	if m.ids.date == 0 {
		m.head = fmt.Appendf(m.head, "Date: %s (%x)\r\n", time.Unix(m.ids.queued, 0).UTC().Format(time.RFC1123Z), sum)
	}
}

// repeats is what a frontend knows about retries to one backend. Times are in Unix seconds.
type repeats struct {
	mu       sync.Mutex
	failedAt int64  // when a delivery last failed
	marks    []mark // ascending
	minute   int64
	spent    map[mbox.Name]time.Duration // on searches in that minute, by account
}

// A mark says that the map had reached an index at a time. That dates the records, which have only an index.
type mark struct {
	at    int64
	index uint64
}

func (r *repeats) noteFailure(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failedAt = now.Unix()
}

// account returns who pays for a search, or "" if the message is too new to be a retry. A failure or a change of server affects
// only the mail that was queued by then. Mail that is merely old shares one account, or a long queue would never shrink.
func (r *repeats) account(route *Route, queued int64, now time.Time) mbox.Name {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.marks); n == 0 || r.marks[n-1].at < now.Unix() && r.marks[n-1].index < route.Index {
		r.marks = append(r.marks[max(0, n+1-maxMarks):], mark{now.Unix(), route.Index})
	}

	before, _ := slices.BinarySearchFunc(r.marks, queued, func(m mark, at int64) int { return cmp.Compare(m.at, at) })
	switch {
	case queued <= r.failedAt, before == 0, route.changed > r.marks[before-1].index:
		return route.Name
	case now.Sub(time.Unix(queued, 0)) >= retryAge:
		return delayedMail
	}
	return ""
}

// spend charges an account, and reports whether it has time left.
func (r *repeats) spend(account mbox.Name, took time.Duration, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if minute := now.Unix() / 60; r.spent == nil || minute != r.minute {
		r.minute, r.spent = minute, map[mbox.Name]time.Duration{}
	}
	if took > slowSearch || account == delayedMail {
		r.spent[account] += took
	}
	return r.spent[account] < searchBudget
}

// folderLimit returns how many folders an account's next search may read.
func (r *repeats) folderLimit(account mbox.Name, now time.Time) int {
	canLogIn, hasTime := r.spend(failedLogins, 0, now), r.spend(account, 0, now)
	switch {
	case canLogIn && hasTime:
		return maxSearchedFolders
	case canLogIn && account != delayedMail:
		return firstFolders
	}
	return 0
}

func timeLimit(account mbox.Name) time.Duration {
	if account == delayedMail {
		return searchLimit
	}
	return patientLimit
}

// defers reports whether a recipient should wait for a search that there has been no time for.
func defers(account mbox.Name, result string, queued int64, now time.Time) bool {
	return (result == "late" || result == "skipped") && account != delayedMail && now.Sub(time.Unix(queued, 0)).Abs() < deferralAge
}

// searchable reports whether an earlier copy of the message would be recognized.
func (d *delivery) searchable() bool {
	return d.cfg.IMAP != nil && d.msg.ids.queued != 0 && d.msg.ids.message != ""
}

// settleRepeats accepts the message for the recipients who already have it, and defers it for those who may. It reports whether
// there are any.
func (t *transfer) settleRepeats(r *repeats, rcpts []*recipient) (settled bool) {
	if !t.searchable() {
		return false
	}

	deadline := time.Now().Add(searchBudget)
	for _, rc := range rcpts {
		began := time.Now()
		account := r.account(&rc.route, t.msg.ids.queued, began)
		if account == "" || rc.route.State != mbox.Active {
			continue
		}

		result, limit := "skipped", r.folderLimit(account, began)
		if limit > 0 && began.Before(deadline) {
			ctx, cancel := context.WithTimeout(t.ctx, timeLimit(account))
			result = t.search(ctx, r, rc, limit)
			cancel()
			r.spend(account, time.Since(began), time.Now())
		}
		t.srv.metrics.searches.WithLabelValues(result).Inc()
		if result == "found" {
			t.conclude(rc, replyRepeat)
		} else if defers(account, result, t.msg.ids.queued, began) {
			t.settle(rc, replyUnsearched)
		}
		settled = settled || rc.settled
	}
	return settled
}
