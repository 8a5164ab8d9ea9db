package cyrussync

import (
	"context"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// mapPatience is how long this node's map may still have a folder that its user has deleted or renamed.
const mapPatience = 2 * time.Second

// checkNotLost precedes the comparisons that take an absent folder for one that the user has deleted.
func (d Deletion) checkNotLost(ctx context.Context) error {
	if d.Force || d.InUse == nil || d.Lost == nil || d.Had == nil && d.leftovers == nil {
		return nil
	}
	if name := d.Lost(d.Root, server(d.InUse)); name != "" {
		return d.errLost(name, "see murderctl doctor")
	}
	if err := d.checkServed(ctx); err != nil {
		return err
	}

	// Last, so that a folder that leaves the map meanwhile fails one of the tests.
	for _, f := range d.Folders {
		if d.JustDropped != nil && d.JustDropped(f.Name) {
			return d.errLost(f.Name, "repeat the command to recover its mail")
		}
	}
	return nil
}

func (d Deletion) errLost(name mbox.Name, advice string) error {
	return keep(ErrLost, "%s has lost %s, so this may be the only copy: %s", server(d.InUse), name, advice)
}

// checkServed finds the losses that no reconciliation has noticed yet, as just after a restore from a backup.
func (d Deletion) checkServed(ctx context.Context) error {
	absent := d.Served(d.Root, server(d.InUse))
	if d.byMove { // other damage must not prevent an abort
		copied := byName(d.Folders)
		absent = slices.DeleteFunc(absent, func(name mbox.Name) bool { return copied[name].Name == "" })
	}

	for begun := time.Now(); ; {
		folders, err := d.InUse.States(ctx, absent)
		if err != nil {
			return at(d.InUse, err)
		}
		absent = stillAbsent(absent, folders, d.Served(d.Root, server(d.InUse)))
		if len(absent) == 0 {
			return nil
		}
		if time.Since(begun) >= mapPatience {
			break
		}

		select {
		case <-time.After(mapPatience / 10):
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	switch name, err := FirstUnreadable(ctx, d.InUse, absent); {
	case err != nil:
		return at(d.InUse, err)
	case name != "":
		return keep(ErrLost, "%s cannot open %s, so this may be the only copy: restore it there", server(d.InUse), name)
	case d.leftovers != nil && slices.Contains(absent, d.Root): // wipe then keeps the files permanently
		return nil
	case d.byMove: // reconciliation skips a user in a move
		return d.errLost(absent[0], "abort the move, which keeps this copy, and see murderctl doctor")
	}
	return d.errLost(absent[0], "run murderctl backend reconcile "+string(server(d.InUse))+", and then murderctl doctor")
}

// stillAbsent returns the wanted names that were not found, and that the map still has.
func stillAbsent(wanted []mbox.Name, found []cyrusadmin.Folder, served []mbox.Name) []mbox.Name {
	absent := make(map[mbox.Name]bool, len(wanted))
	for _, name := range wanted {
		absent[name] = true
	}
	for _, f := range found {
		delete(absent, f.Name)
	}
	return slices.DeleteFunc(served, func(name mbox.Name) bool { return !absent[name] })
}
