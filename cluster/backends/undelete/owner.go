package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"murder/cluster/names"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// ownerRights are those that Cyrus gives a new user (acl.h, ACL_ALL).
const ownerRights = "lrswipkxtecdan"

// owners returns the user who had a folder and the one who gets it, "" for a shared mailbox.
func (f Folder) owners(ns mbox.Namespace) (former, next mbox.UserID) {
	c, _ := names.AsCopy(ns, f.Copy)
	former, _ = ns.Owner(c.Original)
	next, _ = ns.Owner(f.Name)
	return former, next
}

// restore renames a copy. Cyrus keeps its ACL (mboxlist.c, mboxlist_renamemailbox), so one that changes its owner gets a new
// ACL first: the former owner's name may be another person's by now.
func restore(ctx context.Context, c *cyrusadmin.Client, f Folder) error {
	former, next := f.owners(c.Namespace())
	if former == next {
		return c.Rename(ctx, f.Copy, f.Name)
	}
	before, err := c.Folder(ctx, f.Copy)
	if err != nil {
		return err
	}
	after := before
	after.ACL = ""
	for id, rights := range before.ACL.Entries {
		if id != string(former) && id != string(next) {
			after.ACL += mbox.ACL(id + "\t" + rights + "\t")
		}
	}
	if next != "" {
		after.ACL += mbox.ACL(string(next) + "\t" + ownerRights + "\t")
	}
	after.ACL = cmp.Or(after.ACL, cyrussync.NoRights)
	// Not DELETEACL, which leaves an owner the right to administer (mboxlist.c, ensure_owner_rights).
	if err := c.Apply(ctx, after, nil); err != nil {
		return fmt.Errorf("changing its ACL: %w", err)
	}
	if err = c.Rename(ctx, f.Copy, f.Name); errors.As(err, new(*imapclient.StatusError)) {
		return errors.Join(err, c.Apply(ctx, before, nil))
	}
	return err
}
