package failover

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A replica's mailbox under a reused name is in doubt, because it may be an earlier one. It is not if the replica has each
// earlier one under another name, normally a deleted one, and with another unique ID.

// reuse is what would show that a replica has the present mailbox of a name.
type reuse struct {
	earlier   []mbox.Name // the replica's names of all earlier ones
	createdAt int64
}

// reuses returns the doubted names for which the replica seems to have all earlier mailboxes elsewhere.
func (a alignment) reuses(v *fsm.View, h lineage.History) map[mbox.Name]reuse {
	place := map[*lineage.Life]mbox.Name{}
	for name := range a.has {
		if lives := h.AllLives(name); len(lives) == 1 && !h.Cut[name] {
			place[lives[0]] = name
		}
	}

	found := map[mbox.Name]reuse{}
	for name := range a.aside {
		e, mapped := v.Get(name)
		present := h.Current[name]
		if !mapped || present == nil || present.CreatedIndex == 0 || place[present] != "" || h.Incomplete(e) {
			continue
		}

		r := reuse{createdAt: present.CreatedAt}
		for _, l := range h.AllLives(name) {
			if l != present {
				r.earlier = append(r.earlier, place[l])
			}
		}
		if len(r.earlier) > 0 && !slices.Contains(r.earlier, "") {
			found[name] = r
		}
	}
	return found
}

// proves reports whether the replica's mailbox is none of the earlier ones. Like confirmNew, it rules out older leftovers by their age.
func (r reuse) proves(name mbox.Name, folders map[mbox.Name]cyrusadmin.Folder) bool {
	f := folders[name]
	same := func(other mbox.Name) bool {
		return folders[other].UniqueID == "" || folders[other].UniqueID == f.UniqueID
	}
	return f.UniqueID != "" && !slices.ContainsFunc(r.earlier, same) && int64(f.UIDValidity) >= r.createdAt-clockSlack
}

// confirmReused ends the doubt about the names whose reuse the replica has received.
func (s *Service) confirmReused(ctx context.Context, replica mbox.Server, reuses map[mbox.Name]reuse, a alignment) error {
	if len(reuses) == 0 {
		return nil
	}
	names := slices.Collect(maps.Keys(reuses))
	for _, r := range reuses {
		names = append(names, r.earlier...)
	}

	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return err
	}
	defer c.Close()
	states, err := c.States(ctx, names)
	if err != nil {
		return err
	}

	folders := map[mbox.Name]cyrusadmin.Folder{}
	for _, f := range states {
		folders[f.Name] = f
	}
	for name, r := range reuses {
		if r.proves(name, folders) {
			delete(a.aside, name)
		}
	}
	return nil
}

// lacksRenamed reports whether one of a name's mailboxes is now on the backend under another name, which the replica lacks.
func (a alignment) lacksRenamed(v *fsm.View, backend mbox.Server, name mbox.Name, lives []*lineage.Life) bool {
	return slices.ContainsFunc(lives, func(l *lineage.Life) bool {
		e, _ := v.Get(l.Name)
		return l.Name != name && e.Location.Server() == backend && !v.InDeletedTree(l.Name) && !a.has[l.Name]
	})
}

// withoutNewcomer rules out a name's present mailbox, if the backend has never had it.
func withoutNewcomer(v *fsm.View, backend mbox.Server, name mbox.Name, lives []*lineage.Life) []*lineage.Life {
	if lineage.ReusedElsewhere(v, name, backend) != lineage.Yes || v.MoveTarget(name) != "" {
		return lives
	}
	return slices.DeleteFunc(slices.Clone(lives), func(l *lineage.Life) bool { return l.Name == name })
}

// setAsideReplaced sets aside each inbox that would get a reused name, but lacks the unique ID that is recorded for it. That also
// holds if the history is too short, or new markers hide a restore of the replica.
func (s *Service) setAsideReplaced(ctx context.Context, v *fsm.View, backend, replica mbox.Server, a alignment) error {
	want := map[mbox.Name]fsm.InboxID{}
	for name := range a.has {
		r, _ := v.Reuse(cmp.Or(a.renames[name], name))
		if _, aside := a.aside[name]; aside || !r.ID.Known() {
			continue
		}
		if e, _ := v.Get(r.Name); e.Location.Server() == backend {
			want[name] = r.ID
		}
	}
	if len(want) == 0 {
		return nil
	}

	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return err
	}
	defer c.Close()

	folders, err := c.States(ctx, slices.Collect(maps.Keys(want)))
	for _, f := range folders {
		if !want[f.Name].Matches(inboxID(f)) {
			delete(a.renames, f.Name)
			a.aside[f.Name] = time.Time{}
		}
	}
	return err
}

// hasRecordedInbox reports whether the replica has the present owner's inbox, or the name was not reused. setAsideReplaced misses
// an inbox that could not be opened at the time, or that was restored before a failover is repeated.
func hasRecordedInbox(ctx context.Context, v *fsm.View, replica *cyrusadmin.Client, inbox mbox.Name) (bool, error) {
	r, _ := v.Reuse(inbox)
	if !r.ID.Known() || r.State == fsm.ReuseVacant {
		return true, nil
	}

	folders, err := replica.States(ctx, []mbox.Name{inbox})
	return len(folders) == 1 && r.ID.Matches(inboxID(folders[0])), err
}

// releaseUnread unblocks the inboxes whose backend failed before their IDs were read. The history has identified the replica's.
func (s *Service) releaseUnread(ctx context.Context, records []mbox.Entry) error {
	v := s.host.State()
	var rows []fsm.Reuse
	for _, e := range records {
		if r, _ := v.Reuse(e.Name); r.State == fsm.ReuseUnverified && !r.ID.Known() {
			r.State = fsm.ReuseNew
			rows = append(rows, r)
		}
	}

	if len(rows) == 0 {
		return nil
	}
	return s.host.Propose(ctx, fsm.UpdateReuses{Rows: rows})
}

func inboxID(f cyrusadmin.Folder) fsm.InboxID {
	return fsm.InboxID{UniqueID: f.UniqueID, UIDValidity: f.UIDValidity}
}
