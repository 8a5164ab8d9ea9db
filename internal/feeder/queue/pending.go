package queue

import (
	"slices"
	"time"

	"murder/internal/mbox"
)

// Pending reports whether one of the owners has an unconfirmed entry up to a position. No owners means all.
func (q *Queue) Pending(owners []mbox.UserID, upTo uint64) bool {
	if len(owners) == 0 {
		return len(q.items) > 0 && q.items[0].position <= upTo
	}
	return slices.ContainsFunc(owners, func(id mbox.UserID) bool {
		o := q.owners[id]
		return o != nil && o.items[0].position <= upTo
	})
}

// Lines returns the unconfirmed entries, oldest first.
func (q *Queue) Lines() (lines []string) {
	for _, it := range q.items {
		if !it.confirmed {
			lines = append(lines, it.Line)
		}
	}
	return lines
}

// Appended returns up to limit mailboxes with unconfirmed mail up to a position.
func (q *Queue) Appended(upTo uint64, limit int) (names []mbox.Name) {
	for _, it := range q.items {
		if it.position > upTo || len(names) == limit {
			break
		}
		if it.Appended != "" && !it.confirmed {
			names = append(names, it.Appended)
		}
	}
	return names
}

// OwnersOfNonMail returns those with an unconfirmed entry for a calendar, an address book or the like.
func (q *Queue) OwnersOfNonMail() (owners []mbox.UserID) {
	for id, o := range q.owners {
		if slices.ContainsFunc(o.items, func(it *item) bool { return it.NonMail }) {
			owners = append(owners, id)
		}
	}
	return owners
}

// Failing reports whether an owner's batches keep failing.
func (q *Queue) Failing(id mbox.UserID) bool {
	o := q.owners[id]
	return o != nil && backoff(o.failures) > 0
}

// Stalled returns those of the owners whose batches have been running or failing since before a time, sorted. No owners means all.
// It returns none if the cause is probably not theirs: very many are stalled, or several with no other batch confirmed since.
func (q *Queue) Stalled(owners []mbox.UserID, before time.Time) (stalled []mbox.UserID) {
	if count, sinceSuccess := q.countStalled(before); count > maxStalled || sinceSuccess > maxRetries {
		return nil
	}

	for id, since := range q.attempted {
		if since.Before(before) && (len(owners) == 0 || slices.Contains(owners, id)) {
			stalled = append(stalled, id)
		}
	}
	slices.Sort(stalled)
	return stalled
}

// probe makes sync_client query the replica for a mailbox that neither server has.
var probe = Entry{Line: "MAILBOX user.murder-probe", Owners: [2]mbox.UserID{"murder-probe", "murder-probe"}}

// Probe adds a batch if Stalled names no owner only because no other has succeeded. On an idle backend, or one whose mail is
// being deferred for that reason, none would.
func (q *Queue) Probe(before, now time.Time) {
	count, sinceSuccess := q.countStalled(before)
	if owner := probe.Owners[0]; count <= maxStalled && sinceSuccess > maxRetries && q.owners[owner] == nil {
		q.Add(probe, now)
		q.Want([]mbox.UserID{owner}, q.position)
	}
}

// countStalled returns how many owners are stalled since before a time, and how many of them since the last successful batch began.
func (q *Queue) countStalled(before time.Time) (count, sinceSuccess int) {
	for _, since := range q.attempted {
		if since.Before(before) {
			count++
			if !since.Before(q.succeeded) {
				sinceSuccess++
			}
		}
	}
	return count, sinceSuccess
}
