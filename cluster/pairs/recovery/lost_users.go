package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// A successor can lose its disks before it has a replica again. The old backend then has the only copy of its users.

const (
	errLost     refusal = "its backend has lost it: restore that, or add --restore-missing"
	errLostName refusal = "its backend has lost it, and the history cannot confirm the owner" + seeRunbook
)

// findLost returns the old backend's users who have a mailbox there that another backend has lost, each with its refusal.
// Their comparison would take what is lost for deleted.
func (r *recovery) findLost(listed []mbox.Name) map[mbox.Name]error {
	v, lost := r.host.State(), map[mbox.Name]error{}
	past := sinceFailover(v, r.Backend)
	has, roots := nameSets(listed)
	for server, records := range brake.Missing(v) {
		for _, e := range records {
			earlier, _ := past.earlierName(e.Name)
			for _, name := range []mbox.Name{e.Name, earlier} {
				// A record on the old backend is copied, unless the copy still has the user's earlier name.
				if has[name] && !v.InDeletedTree(e.Name) && (server != r.Backend || fsm.MoveRoot(name) != fsm.MoveRoot(e.Name)) {
					why := errLost
					if r.Restore || past.copyOf(e.Name, has, roots) == "" {
						why = errLostName
					}
					lost[fsm.MoveRoot(name)] = why
				}
			}
		}
	}
	return lost
}

// isDropped reports whether the old backend's mailbox has left the map after an index, only because the backend in use lacked it.
// now is the current map, because that can happen during a return.
func (p past) isDropped(now *fsm.View, name mbox.Name, after uint64) bool {
	if former := p.Former[name]; len(former) > 0 {
		name = cmp.Or(former[0].Name, former[0].LastLeft)
	}

	_, mapped := now.Get(name)
	t, _ := now.Tombstone(name)
	lacked := strings.HasPrefix(t.Session, mbox.PushSession) || strings.HasPrefix(t.Session, mbox.ReconcileSession)
	return !mapped && lacked && t.Deleted > after && !now.InDeletedTree(name)
}

// nameSets returns names and their roots as sets.
func nameSets(names []mbox.Name) (has, roots map[mbox.Name]bool) {
	has, roots = make(map[mbox.Name]bool, len(names)), map[mbox.Name]bool{}
	for _, name := range names {
		has[name], roots[fsm.MoveRoot(name)] = true, true
	}
	return has, roots
}

// reclaim points to the old backend the missing records of which it has a copy, and gives the copies their present names. They are
// then like the mailboxes that its replica lacked. It can be repeated, and returns the new listing.
func (r *recovery) reclaim(ctx context.Context, listed []mbox.Name) ([]mbox.Name, error) {
	v := r.host.State()
	past, renames := sinceFailover(v, r.Backend), map[mbox.Name]mbox.Name{}
	has, roots := nameSets(listed)
	for server, records := range brake.Missing(v) {
		records = slices.DeleteFunc(records, func(e mbox.Entry) bool {
			there := past.copyOf(e.Name, has, roots)
			if there != "" && there != e.Name {
				renames[there] = e.Name
			}
			return there == "" || server == r.Backend
		})
		if err := pairjob.Repoint(ctx, r.host, server, r.Backend, records); err != nil {
			return listed, err
		}
	}
	if len(renames) == 0 {
		return listed, nil
	}
	if err := r.renameCopies(ctx, renames); err != nil {
		return listed, err
	}
	listed, _, err := pairjob.List(ctx, r.host, r.admin, r.Backend)
	return listed, err
}

func (r *recovery) renameCopies(ctx context.Context, renames map[mbox.Name]mbox.Name) error {
	c, err := r.admin.Dial(ctx, r.Backend)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, from := range slices.SortedFunc(maps.Keys(renames), mbox.OrderDB.Compare) { // an inbox before its folders
		if err := cyrussync.Rename(ctx, c, from, renames[from]); cyrussync.IsRefusal(err) {
			r.host.Log.Warn("a copy on the returned backend cannot get its present name", "backend", r.Backend, "mailbox", from, "name", renames[from], "err", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// past is what the map's history says about the time since a backend was fenced.
type past struct {
	lineage.History
	v     *fsm.View
	chain []mbox.Server // the backend and its successors
}

func sinceFailover(v *fsm.View, backend mbox.Server) past {
	return past{lineage.Read(v, lineage.FenceIndex(v, pairjob.RecordOf(v, backend))), v, successors(v, backend)}
}

// earlierName returns the name under which the backend served a mailbox. known is false if the mailbox is newer, if it was on
// another backend, or if the history is too short to tell.
func (p past) earlierName(name mbox.Name) (earlier mbox.Name, known bool) {
	l := cmp.Or(p.Current[name], &lineage.Life{})
	earlier = cmp.Or(l.EarlierName, name)
	now, _ := p.v.Get(name)
	if old, _ := p.v.Get(earlier); earlier != name && p.Reappeared(earlier) && old.Location.Server() == now.Location.Server() {
		return earlier, false // a restore has undone the rename, so the mailbox is not lost
	}

	at := cmp.Or(lineage.LocationAt(p.v, earlier, p.Since), now.Location)
	return earlier, l.CreatedIndex <= p.Since && !p.Lost && !p.Cut[name] && !p.Cut[earlier] && slices.Contains(p.chain, at.Server())
}

// isNamesake reports whether what the backend has under a name belongs to a user who has been renamed since.
func (p past) isNamesake(name mbox.Name) bool {
	root := fsm.MoveRoot(name)
	if now, _ := p.v.Get(root); now.Location.Server() == p.chain[0] || len(p.Former[root]) == 0 || p.Reappeared(root) {
		return false
	}

	present := p.Former[root][0].Name
	earlier, known := p.earlierName(present)
	return known && earlier == root && present != root && !p.v.InDeletedTree(present)
}

// copyOf returns the one of the backend's names that may replace a mailbox, or "". It must belong to the same user, and
// no user gets a name below which the backend has another's folders. roots are the users that have any.
func (p past) copyOf(name mbox.Name, has, roots map[mbox.Name]bool) mbox.Name {
	root := fsm.MoveRoot(name)
	earlierRoot, known := p.earlierName(root)
	if !known || p.v.InDeletedTree(name) {
		return ""
	}
	// An earlier attempt has renamed the inbox if the record is on the backend already.
	inbox, _ := p.v.Get(root)
	if renamed := !has[earlierRoot] && inbox.Location.Server() == p.chain[0]; !renamed && (!has[earlierRoot] || earlierRoot != root && (roots[root] || !inbox.Missing)) {
		return ""
	}
	if has[name] {
		return name
	}
	if earlier, known := p.earlierName(name); known && has[earlier] && fsm.MoveRoot(earlier) == earlierRoot {
		return earlier
	}
	return ""
}
