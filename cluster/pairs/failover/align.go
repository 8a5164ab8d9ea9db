package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/syncrep"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// compare lists a replica, and compares it with the map's history. A replica that is in service already is taken as it is.
func (s *Service) compare(ctx context.Context, backend, replica mbox.Server) (a decide.Alignment, point replication.Point, err error) {
	names, _, err := pairjob.List(ctx, s.host, s.admin, replica)
	if err != nil {
		return a, point, err
	}
	v := s.host.State()
	if point, err = replication.Verified(ctx, v, &s.admin, backend, replica); err != nil {
		return a, point, err
	}

	if !v.Standby(replica) {
		return decide.Aligned(names), point, nil
	}
	draft := decide.Align(v, backend, names, point.Index)
	certain, _ := syncrep.HasAllChanges(v, backend)
	draft.Protected = certain && !point.RolledBack
	a, err = s.confirm(ctx, replica, draft)
	return a, point, err
}

// confirm reads from a server what the draft of its alignment needs.
func (s *Service) confirm(ctx context.Context, server mbox.Server, draft decide.Draft) (decide.Alignment, error) {
	names := draft.ToRead()
	if len(names) == 0 {
		return draft.Confirm(nil), nil
	}

	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return decide.Alignment{}, err
	}
	defer c.Close()
	folders, err := c.States(ctx, names)
	if err != nil {
		return decide.Alignment{}, err
	}
	return draft.Confirm(folders), nil
}

// align repeats on the replica what it has missed. It deletes nothing. After an interruption, a new plan continues the work.
func (s *Service) align(ctx context.Context, replica mbox.Server, a decide.Alignment) error {
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return err
	}
	defer c.Close()

	log := s.host.Log.With("replica", replica)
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
	for _, name := range slices.Backward(slices.SortedFunc(maps.Keys(a.Aside), mbox.OrderDB.Compare)) {
		if err := setAside(name, a.Aside[name]); err != nil {
			return err
		}
	}
	todo := maps.Clone(a.Renames)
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
	by := pairjob.Session(s.host, successor)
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

// hasRecordedInbox reports whether the replica has the present owner's inbox, or the name was not reused. The alignment misses
// an inbox that could not be opened at the time, or that was restored before a failover is repeated.
func hasRecordedInbox(ctx context.Context, v *fsm.View, replica *cyrusadmin.Client, inbox mbox.Name) (bool, error) {
	r, _ := v.Reuse(inbox)
	if !r.ID.Known() || r.State == fsm.ReuseVacant {
		return true, nil
	}

	folders, err := replica.States(ctx, []mbox.Name{inbox})
	return len(folders) == 1 && r.ID.Matches(decide.InboxID(folders[0])), err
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
