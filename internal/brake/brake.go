// Package brake decides what happens to the record of a mailbox that its backend lacks.
//
// A backend that lacks a few folders has deleted them without telling the map. One that lacks an inbox or many names has
// more likely lost a volume or been restored from a backup, and removing its records would bounce mail. Such records are
// kept and marked as missing, which defers mail until the mailbox is back or an operator removes the record.
//
// Everything that compares a backend with the map reports here, so that the rule exists once.
package brake

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/internal/mbox"
)

// Limit is how many mailboxes a backend with so many records may lack before none is removed: 20, or 1 % if that is more.
func Limit(records int) int { return max(20, records/100) }

// Report lists the mailboxes that one backend was found to lack.
type Report struct {
	Server mbox.Server
	// Lacking are the records as they were before the backend was asked. One that has changed since is left alone.
	Lacking []mbox.Entry
	// Removed is how many records earlier reports on the same incident have removed. They count against the limit.
	Removed int
	// Partial says that the comparison was interrupted, so more may be lacking. Nothing active is removed then.
	Partial bool
	By      mbox.Session
}

// Decide divides the lacking records into those to remove and those to keep as missing.
func Decide(v mbox.View, r Report) (remove, keep []mbox.Entry) {
	records, total := count(v, r.Server)
	lacking := make(map[mbox.Name]bool, len(r.Lacking))
	var active []mbox.Entry
	for _, seen := range r.Lacking {
		e, ok := v.Get(seen.Name)
		switch {
		case !ok, e.Index != seen.Index, e.Location.Server() != r.Server, e.Transfer, lacking[e.Name]:
		case e.State == mbox.Reserved: // an unfinished CREATE: there was no mailbox
			remove = append(remove, e)
		default:
			lacking[e.Name] = true
			active = append(active, e)
			if !e.Missing {
				total++
			}
		}
	}
	if r.Partial || total+r.Removed > Limit(records) {
		return remove, active
	}
	for _, e := range active {
		if protected(v, e, lacking) {
			keep = append(keep, e)
		} else {
			remove = append(remove, e)
		}
	}
	return remove, keep
}

// protected reports whether e is an inbox or the top of a shared tree, or is below one that is lacking too.
func protected(v mbox.View, e mbox.Entry, lacking map[mbox.Name]bool) bool {
	root, ok := Root(v, e)
	return ok && (root.Missing || lacking[root.Name])
}

// Root returns the inbox that e belongs to, or the top of its shared tree on its backend. That may be e itself. Deleted
// mailboxes, and folders whose inbox has no record, have no root.
func Root(v mbox.View, e mbox.Entry) (root mbox.Entry, ok bool) {
	if d, knows := v.(deletedTree); knows && d.InDeletedTree(e.Name) {
		return mbox.Entry{}, false
	}
	_, personal := e.Name.User()
	for name, more := e.Name, true; more; name, more = name.Parent() {
		above, exists := v.Get(name)
		switch {
		case personal && name.IsInbox():
			return above, exists
		case !personal && exists && above.Location.Server() == e.Location.Server():
			root, ok = above, true
		}
	}
	return root, ok
}

// Engaged reports whether more mailboxes are missing on a backend than the limit allows. It gets no new users then.
func Engaged(v mbox.View, server mbox.Server) bool {
	records, missing := count(v, server)
	return missing > Limit(records)
}

// Directory is the mailbox map. *cluster.Node satisfies it.
type Directory interface {
	View() mbox.View
	Write(context.Context, []mbox.Write) ([]mbox.Verdict, error)
}

// Result counts what Apply did.
type Result struct {
	Removed int
	Kept    int // lacking records that stay, including those that were missing before
}

// Apply decides on a report and writes the outcome. Marks go first, so an interruption leaves the safe half done.
func Apply(ctx context.Context, dir Directory, r Report) (Result, error) {
	remove, keep := Decide(dir.View(), r)
	result := Result{Kept: len(keep)}
	_, err := write(ctx, dir, mbox.MarkMissing, slices.DeleteFunc(keep, func(e mbox.Entry) bool { return e.Missing }), r.By)
	if err != nil {
		return result, err
	}
	removals, err := write(ctx, dir, mbox.Remove, remove, r.By)
	result.Removed = removals[mbox.Done]
	return result, err
}

// Release clears the marks of missing mailboxes that their backend has again, and returns how many it cleared.
func Release(ctx context.Context, dir Directory, found []mbox.Entry, by mbox.Session) (int, error) {
	outcomes, err := write(ctx, dir, mbox.MarkPresent, found, by)
	return outcomes[mbox.Done], err
}

// Forget removes records on an explicit order, without the brake, and returns how many it removed. A record that has
// changed since it was read, such as a missing mailbox that is back, is left alone.
func Forget(ctx context.Context, dir Directory, missing []mbox.Entry, by mbox.Session) (int, error) {
	outcomes, err := write(ctx, dir, mbox.Remove, missing, by)
	return outcomes[mbox.Done], err
}

const (
	// batchSize is small enough for an old MUPDATE master, which takes removals one at a time during a migration.
	batchSize    = 100
	batchTimeout = 10 * time.Second
)

// write makes one conditional write for each record and counts the outcomes.
func write(ctx context.Context, dir Directory, kind mbox.Kind, records []mbox.Entry, by mbox.Session) (map[mbox.Outcome]int, error) {
	outcomes := map[mbox.Outcome]int{}
	for batch := range slices.Chunk(records, batchSize) {
		writes := make([]mbox.Write, len(batch))
		for i, e := range batch {
			writes[i] = mbox.Write{Kind: kind, Name: e.Name, IfIndex: e.Index, By: by}
		}
		limited, cancel := context.WithTimeout(ctx, batchTimeout)
		verdicts, err := dir.Write(limited, writes)
		cancel()
		if err != nil {
			return outcomes, fmt.Errorf("%v of %s and %d more: %w", kind, batch[0].Name, len(batch)-1, err)
		}
		for _, v := range verdicts {
			outcomes[v.Outcome]++
		}
		if outcomes[mbox.NotPermitted] > 0 {
			return outcomes, fmt.Errorf("this node may not write for %s: use a coordinator", batch[0].Location.Server())
		}
	}
	return outcomes, nil
}
