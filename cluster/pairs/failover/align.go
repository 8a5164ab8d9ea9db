package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// clockSlack is by how many seconds a backend's clock may be behind the coordinators'.
const clockSlack = 300

// alignment is what a replica has missed of the renames and deletions that the map has seen. Its keys are the replica's names.
type alignment struct {
	renames map[mbox.Name]mbox.Name
	// aside are mailboxes that no user may get, with the time of their deletion. That is zero for one that cannot be identified.
	aside map[mbox.Name]time.Time
	has   map[mbox.Name]bool // the replica's names afterwards
	point replication.Point  // how far the replica has come
}

// internalNames returns the mailboxes of a listing in mbox.OrderDB.
func (l listing) internalNames(v *fsm.View) (names []mbox.Name) {
	known := func(name mbox.Name) bool { _, ok := v.Get(name); return ok || v.DeletedAt(name) > 0 }
	for ext, presence := range l.names {
		if presence != cyrusadmin.Present {
			continue
		}
		// With "@" in it, the name is in a virtual domain, unless the map knows only the other reading.
		readings := l.Internal(ext)
		i := slices.IndexFunc(readings, known)
		if i < 0 {
			i = slices.IndexFunc(readings, func(name mbox.Name) bool { return known(fsm.MoveRoot(name)) })
		}
		names = append(names, readings[max(i, 0)])
	}
	slices.SortFunc(names, mbox.OrderDB.Compare)
	return names
}

// planAlignment compares a replica's names with the map's history. A replica that is in service already is taken as it is.
func (s *Service) planAlignment(ctx context.Context, v *fsm.View, backend, replica mbox.Server, listed listing) (alignment, error) {
	point, err := replication.Verified(ctx, v, &s.admin, backend, replica)
	if err != nil {
		return alignment{}, err
	}

	names := listed.internalNames(v)
	a := newAlignment(names)
	if v.Standby(replica) {
		a, err = s.alignSince(ctx, v, backend, replica, names, point.Index)
	}
	a.point = point
	return a, err
}

// alignSince plans for a server that has a backend's changes up to a log index. That can be the backend itself, after a restore.
func (s *Service) alignSince(ctx context.Context, v *fsm.View, backend, replica mbox.Server, names []mbox.Name, since uint64) (alignment, error) {
	a := newAlignment(names)
	created := a.decide(v, backend, since, names)
	if err := s.confirmReused(ctx, replica, a.reuses(v, lineage.Read(v, since)), a); err != nil {
		return a, err
	}
	if err := s.confirmNew(ctx, replica, created, a.aside); err != nil {
		return a, err
	}
	if err := s.setAsideReplaced(ctx, v, backend, replica, a); err != nil {
		return a, err
	}
	a.settle(v, names)
	return a, nil
}

func newAlignment(names []mbox.Name) alignment {
	a := alignment{renames: map[mbox.Name]mbox.Name{}, aside: map[mbox.Name]time.Time{}, has: make(map[mbox.Name]bool, len(names))}
	for _, name := range names {
		a.has[name] = true
	}
	return a
}

// decide judges each name of a replica that has reached the log index since. It leaves to confirmNew the inboxes and shared
// mailboxes that were created after that, and returns their times of creation.
func (a alignment) decide(v *fsm.View, backend mbox.Server, since uint64, names []mbox.Name) (created map[mbox.Name]int64) {
	h := lineage.Read(v, since)
	found, interrupted := h.Identify(names), interruptedRenames(v)
	created = map[mbox.Name]int64{}
	for _, name := range names {
		e, mapped := v.Get(name)
		lives, isRoot := found[name], fsm.MoveRoot(name) == name && !v.InDeletedTree(name)
		elsewhere := mapped && e.Location.Server() != backend
		if elsewhere && a.lacksRenamed(v, backend, name, lives) {
			elsewhere, lives = false, withoutNewcomer(v, backend, name, lives)
		}
		var only lineage.Life
		if len(lives) == 1 {
			only = *lives[0]
		}
		// Markers also pass a rename that was lost with the backend's sync log. The replica's old name then is the only copy.
		// If several mailboxes have left that name, it can be any of them, and must not get the ACL of another.
		last := h.Last[name]
		missed := !mapped && len(lives) == 0 && last != nil && last.Name != "" && !v.InDeletedTree(last.Name)
		if missed && !a.has[last.Name] && !h.Inherited(name, last) && fsm.MoveRoot(last.Name) == fsm.MoveRoot(name) {
			only = *last
		}
		successor, _ := v.Get(only.Name)
		switch {
		case elsewhere: // a stale copy, or a move's
		case len(lives) > 1, len(lives) == 1 && h.Changed[name] && h.Inherited(name, lives[0]):
			a.aside[name] = time.Time{}
		case only.Name != "" && only.Name != name && successor.Location.Server() == backend && successor.State == mbox.Active:
			a.renames[name] = only.Name
		case !mapped && isOrphan(v, h, name):
			a.aside[name] = time.Time{}
		case !mapped:
			if at, gone := deletion(v, name, backend, h.Since); gone && len(lives) == 0 && !interrupted[name] { // it may be a lost rename
				a.aside[name] = time.Time{}
			} else if gone && !interrupted[name] {
				a.aside[name] = at
			}
		case len(lives) == 1 && only.Name != name:
			a.aside[name] = time.Time{}
		case isRoot && (h.Since > 0 || h.Cut[name]) && only.CreatedIndex > h.Since && len(h.Former[name]) == 0:
			created[name] = only.CreatedAt
		case isRoot && h.Incomplete(e):
			a.aside[name] = time.Time{}
		}
	}
	return created
}

// isOrphan reports whether a backend has lost a folder, as in a restore, before its owner left the name. Replication then leaves
// the replica's copy under that name, where its next owner would get it.
func isOrphan(v *fsm.View, h lineage.History, name mbox.Name) bool {
	root := fsm.MoveRoot(name)
	dropped, _ := v.Tombstone(name)
	if root == name || v.InDeletedTree(name) || !mbox.Unwitnessed(dropped.Session) {
		return false
	}

	if h.Current[root] != nil {
		return slices.ContainsFunc(lineage.Arrivals(v, root), func(a lineage.Arrival) bool { return a.Index > dropped.Deleted })
	}
	left, _ := v.Tombstone(root)
	return left.Deleted > dropped.Deleted && !mbox.Unwitnessed(left.Session)
}

// confirmNew sets aside those of the recently created mailboxes of which the replica has an older namesake, such as the leftover
// of a move. Cyrus: mailbox.c, mailbox_create, takes the time for the UIDVALIDITY of a name that is new on the server.
func (s *Service) confirmNew(ctx context.Context, replica mbox.Server, created map[mbox.Name]int64, aside map[mbox.Name]time.Time) error {
	if len(created) == 0 {
		return nil
	}
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return err
	}
	defer c.Close()
	folders, err := c.States(ctx, slices.Collect(maps.Keys(created)))
	for _, f := range folders {
		if int64(f.UIDValidity) < created[f.Name]-clockSlack {
			aside[f.Name] = time.Time{}
		}
	}
	return err
}

// settle extends the decision about an inbox to its folders, and works out the replica's names afterwards.
func (a alignment) settle(v *fsm.View, names []mbox.Name) {
	for _, name := range names {
		if _, decided := a.aside[name]; decided || v.InDeletedTree(name) {
			continue
		}
		root := fsm.MoveRoot(name)
		at, rootAside := a.aside[root]
		_, rootReused := v.Get(root)
		_, mapped := v.Get(name)
		gone, _ := v.Tombstone(name)
		dropped := !mapped && mbox.Unwitnessed(gone.Session) // as by a restored backend, which then cannot rename it
		switch renamed := a.renames[name] != ""; {
		case rootAside && (renamed || mapped): // it may be in use, so it must not expire
			delete(a.renames, name)
			a.aside[name] = time.Time{}
		case rootAside:
			a.aside[name] = at
		case a.renames[root] != "" && (rootReused || dropped) && !renamed: // the next user of the name would get it
			a.aside[name] = time.Time{}
		}
	}
	for name := range a.aside {
		delete(a.has, name)
	}
	for from := range a.renames {
		delete(a.has, from)
	}
	for _, from := range slices.Sorted(maps.Keys(a.renames)) {
		if to := a.renames[from]; a.has[to] { // the replica has it under both names
			delete(a.renames, from)
			a.aside[from] = time.Time{}
		} else {
			a.has[to] = true
		}
	}
}

// interruptedRenames are the names whose DELETE may have been the first step of a rename that the backend never finished.
func interruptedRenames(v *fsm.View) map[mbox.Name]bool {
	names := map[mbox.Name]bool{}
	for cut := range v.CutRenames {
		names[cut.Name] = true
	}
	for lease := range v.AllLeases {
		names[lease.Deleted] = true
	}
	return names
}

// deletion reports whether a name that the map lacks must not come back from the replica, and when it was deleted, if known.
func deletion(v *fsm.View, name mbox.Name, backend mbox.Server, reached uint64) (at time.Time, gone bool) {
	root, hasRoot := v.Get(fsm.MoveRoot(name))
	if v.InDeletedTree(name) || cyrussync.IsProbe(name) || hasRoot && root.Location.Server() != backend {
		return at, false
	}
	t, ok := v.Tombstone(name)
	if !ok {
		return at, v.Setting(fsm.SettingIncomplete) == ""
	}
	switch {
	case mbox.Unwitnessed(t.Session):
		return at, false
	case strings.HasPrefix(t.Session, mbox.RepairSession): // an operator has given it up, perhaps unaware of the replica's copy
		return at, t.Deleted > reached
	}
	return time.Unix(t.At, 0), true
}

// doubted returns the mailboxes that are set aside and kept.
func (a alignment) doubted() (names []string) {
	for name, at := range a.aside {
		if at.IsZero() {
			names = append(names, string(name))
		}
	}
	slices.Sort(names)
	return names
}

// align repeats on the replica what it has missed. It deletes nothing. After an interruption, a new plan continues the work.
func (s *Service) align(ctx context.Context, c *cyrusadmin.Client, a alignment) error {
	log := s.host.Log.With("replica", c.Conn().Server)
	setAside := func(name mbox.Name, at time.Time) error {
		to, err := cyrussync.SetAside(ctx, c, name, at)
		// No user reaches a deleted mailbox, so one that Cyrus does not rename (mailbox.c, mailbox_rename_copy, with conversations)
		// must not hold up the failover.
		if cyrussync.IsRefusal(err) && c.Namespace().IsDeleted(name) {
			log.Warn("a replica's deleted mailbox cannot be renamed; cyr_expire will purge it", "mailbox", name, "err", err)
			return nil
		}
		if err != nil && !errors.Is(err, cyrusadmin.ErrNoMailbox) { // what Cyrus cannot open is not switched either
			return fmt.Errorf("%s may be another owner's, and cannot be set aside: %w; rename it to a DELETED name there", name, err)
		}
		log.Warn("a replica's mailbox was deleted or cannot be identified, and is set aside", "mailbox", name, "name", to)
		return nil
	}
	for _, name := range slices.Backward(slices.SortedFunc(maps.Keys(a.aside), mbox.OrderDB.Compare)) {
		if err := setAside(name, a.aside[name]); err != nil {
			return err
		}
	}
	todo := maps.Clone(a.renames)
	var rename func(from mbox.Name) error
	rename = func(from mbox.Name) error {
		to, ok := todo[from]
		if !ok {
			return nil
		}
		delete(todo, from)
		if err := rename(to); err != nil { // which frees the name
			return err
		}
		err := cyrussync.Rename(ctx, c, from, to)
		if cyrussync.IsRefusal(err) {
			log.Warn("a replica refuses a rename that it has missed", "mailbox", from, "name", to, "err", err)
			return setAside(from, time.Time{})
		}
		return err
	}
	order := slices.SortedFunc(maps.Keys(todo), mbox.OrderDB.Compare)
	for _, from := range slices.Backward(order) { // Cyrus deletes an inbox last, and renames it first
		if c.Namespace().IsDeleted(todo[from]) {
			if err := rename(from); err != nil {
				return err
			}
		}
	}
	for _, from := range order {
		if err := rename(from); err != nil {
			return err
		}
	}
	return nil
}

// inheritLeftovers marks the successor's copies of what has left the backend as stale, as the backend's own are. The map learns
// that in one way only: the copy is claimed, and the claim is decided against it.
func (s *Service) inheritLeftovers(ctx context.Context, backend, successor mbox.Server, has map[mbox.Name]bool) error {
	v := s.host.State()
	by := mbox.Session{ID: mbox.RepairSession + s.host.ID, Identity: "failover", Peer: s.host.ID, Servers: []mbox.Server{successor}}
	for name := range has {
		e, _ := v.Get(name)
		if e.State != mbox.Active || e.Missing || e.Location.Server() == successor || e.Location.Server() == backend ||
			!v.Leftover(name, backend) || v.Leftover(name, successor) || v.MoveTarget(name) == successor {
			continue
		}
		_, partition := e.Location.Split()
		claim := mbox.Write{Kind: mbox.Activate, Name: name, Location: mbox.At(successor, partition), ACL: e.ACL, IfIndex: e.Index, By: by}
		if _, err := s.host.Write(ctx, []mbox.Write{claim}); err != nil {
			return err
		}
		err := s.host.Propose(ctx, fsm.Resolve{What: fsm.RegisterConflicts, Name: name, Claimant: successor, Identity: by.Identity, At: s.host.Now().Unix()})
		if _, overtaken := errors.AsType[*commit.RefusedError](err); err != nil && !overtaken {
			return err
		}
	}
	return nil
}
