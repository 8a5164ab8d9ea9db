package relay

import (
	"context"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// From 3.6 on, Cyrus writes the record of a new folder before it creates missing parents. If that fails, as at a quota on folders,
// it deletes the folder's files but keeps the record, which never reaches the map (mboxlist.c, mboxlist_createmailbox). sync_client
// then fails permanently on that hollow record. Sieve's "fileinto :create" causes this; CREATE begins with the parents.
//
// So the relay removes the record on the backend. That deletes no file.

// removeHollow runs when sync_client has given up without a refusal. It does not wait for a second failure, because each delivery
// can leave the record again, and may be waiting for the replica.
func (c *session) removeHollow() (removed bool) {
	last := c.lookup.latest()
	if last.Kind != "GET USER" { // the last attempt for a user's folder (sync_support.c, do_mailboxes)
		return false
	}
	inbox := c.admin.Namespace().Inbox(mbox.UserID(last.User))

	// The record keeps a real folder from taking its name, unless another session removes it first.
	c.mu.Lock()
	removing := &c.historyOf(c.backend).removingHollow
	c.mu.Unlock()
	if !removing.TryLock() {
		return false
	}
	defer removing.Unlock()

	err := c.withPlacement(func(ctx context.Context, p *placement) error {
		p.source.Guard = c.checkLease
		names, err := p.source.NamesBelow(ctx, inbox)
		if err != nil {
			return err
		}

		for _, name := range names {
			hollow, err := p.isHollow(ctx, inbox, name)
			if err != nil {
				return err
			}
			if !hollow {
				continue
			}

			if err := p.source.RemoveRecord(ctx, name); err != nil {
				return err
			}
			removed = true
			c.host.Log.Warn("removed the record of a folder that Cyrus failed to create; check the user's quota on folders", "backend", c.backend, "mailbox", name)
		}
		return nil
	})
	if err != nil {
		c.host.Log.Info("cannot check for folders that Cyrus failed to create", "backend", c.backend, "mailbox", inbox, "err", err)
	}
	return removed
}

// isHollow needs every sign of a failed creation, because a real folder on a broken or unmounted partition is unreadable too.
func (p *placement) isHollow(ctx context.Context, inbox, name mbox.Name) (bool, error) {
	if !p.isUnmapped(inbox, name) {
		return false, nil
	}
	if copied, err := p.target.Lookup(ctx, name); err != nil || copied == cyrusadmin.Present {
		return false, err
	}
	if orphan, err := p.lacksParent(ctx, inbox, name); err != nil || !orphan {
		return false, err
	}
	if unreadable, err := p.source.Unreadable(ctx, name); err != nil || !unreadable {
		return false, err
	}

	// The attempt to open it has waited for any creation or rename in progress.
	if _, err := p.host.Barrier(ctx); err != nil {
		return false, err
	}
	return p.isUnmapped(inbox, name), nil
}

// isUnmapped reports whether the map has a user at the backend, but not this folder.
func (p *placement) isUnmapped(inbox, name mbox.Name) bool {
	v := p.host.State()
	owner, _ := v.Get(inbox)
	_, mapped := v.Get(name)
	return !mapped && owner.Location.Server() == p.backend
}

// lacksParent reports whether a level above a folder is missing, and the next mailbox above that is readable. A new folder gets
// that mailbox's partition (mboxlist.c, mboxlist_create_partition).
func (p *placement) lacksParent(ctx context.Context, inbox, name mbox.Name) (bool, error) {
	missing := false
	for len(name) > len(inbox) {
		name, _ = name.Parent()
		presence, err := p.source.Lookup(ctx, name)
		switch {
		case err != nil:
			return false, err
		case presence != cyrusadmin.Present:
			missing = true
		case missing:
			readable, err := p.source.States(ctx, []mbox.Name{name})
			return len(readable) > 0, err
		}
	}
	return false, nil
}
