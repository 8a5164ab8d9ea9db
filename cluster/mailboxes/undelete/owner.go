package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/fsm"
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

const scriptsStay = "Sieve scripts are not restored with --to, because Cyrus would apply them to the new owner's mail"

// isScripts reports whether a copy holds Sieve scripts. Cyrus activates them for the folder's owner, whatever its name, at the
// rename or at the next dav_reconstruct (mailbox.c, mailbox_add_sieve).
func isScripts(c names.Copy) bool {
	return strings.HasSuffix(string(c.Original), ".#sieve")
}

func errEarlierOwner(name mbox.Name, why string) error {
	return &admin.Error{Code: http.StatusConflict, Message: why + fmt.Sprintf("; the copy of %s is from an earlier user of that name", name),
		Hint: "only if both are the same person, name the place with --to, such as --to " + admin.ShellWord(freeName(name))}
}

// checkHistory refuses a folder if another mailbox has taken the name of its inbox since its deletion.
func checkHistory(v *fsm.View, ns mbox.Namespace, root mbox.Name, folders []Folder) error {
	deletion := func(f Folder) lineage.Moment {
		kept, _ := v.Get(f.Copy)
		return lineage.Moment{Index: kept.Index, Time: f.Deleted}
	}

	// Neither an undeleted inbox counts, nor one that came after the inbox that is being restored.
	arrivals := slices.DeleteFunc(lineage.Arrivals(v, root), func(a lineage.Arrival) bool {
		c, isCopy := names.AsCopy(ns, a.From)
		return isCopy && c.Original == root || folders[0].Name == root && a.After(deletion(folders[0]))
	})

	for _, f := range folders {
		switch lineage.TakenSince(v, root, arrivals, deletion(f)) {
		case lineage.Yes:
			return errEarlierOwner(f.Name, "the inbox was created after the deletion")
		case lineage.Unknown:
			return errEarlierOwner(f.Name, "the inbox has changed since the deletion, and the history is too short to rule this out")
		}
	}
	return nil
}

// checkSameOwner refuses a folder that was deleted before its inbox was created. No deleted inbox shows that after the rename of a user,
// which leaves their deleted folders under the old name (imapd.c, cmd_rename).
//
// A UIDVALIDITY is the time of creation, or more if the user's counter is ahead (mboxname.c, mboxname_nextuidvalidity). Then that of
// the user's own folders is higher still. But from 3.6 on, a recently used name continues the earlier UIDVALIDITY (mboxlist.c,
// mboxlist_createmailbox), so the history is needed too.
func (s *Service) checkSameOwner(ctx context.Context, folders []Folder) error {
	root := fsm.MoveRoot(folders[0].Name)
	if !root.IsInbox() {
		return nil
	}
	if err := checkHistory(s.host.State(), s.admin.Namespace(), root, folders); err != nil {
		return err
	}
	c, err := s.admin.Dial(ctx, folders[0].Server)
	if err != nil {
		return fmt.Errorf("logging in to %s: %w", folders[0].Server, err)
	}
	defer c.Close()
	if folders[0].Name == root { // it comes back too
		root = folders[0].Copy
	}
	inbox, err := c.Folder(ctx, root)
	if err != nil {
		return fmt.Errorf("reading %s: %w", root, err)
	}
	for _, f := range folders {
		if f.Deleted.Unix() >= int64(inbox.UIDValidity) {
			continue
		}
		if kept, err := c.Folder(ctx, f.Copy); err != nil {
			return fmt.Errorf("reading %s: %w", f.Copy, err)
		} else if kept.UIDValidity < inbox.UIDValidity {
			return errEarlierOwner(f.Name, "the inbox was created after the deletion")
		}
	}
	return nil
}

const earlierOwnerWarning = "WARNING: this copy may be from an earlier user of that name. Continue only if both are the same person."

// mayChangeHands reports whether folders that stay under one login name may be another person's. --to overrides that refusal,
// but is also the advice for a name that is merely taken.
func (s *Service) mayChangeHands(ctx context.Context, v *fsm.View, folders []Folder) bool {
	ns := s.admin.Namespace()
	if former, next := folders[0].owners(ns); former != next {
		return false
	}

	kept, _ := names.AsCopy(ns, folders[0].Copy)
	return ownersOf(v, ns, kept.Original).of(kept) != "" || s.checkSameOwner(ctx, folders) != nil
}

// lastMappedACL returns the ACL that the map has or last had under a copy's original name, or none.
func lastMappedACL(v *fsm.View, ns mbox.Namespace, f Folder) mbox.ACL {
	kept, _ := names.AsCopy(ns, f.Copy)
	if e, mapped := v.Get(kept.Original); mapped {
		return e.ACL
	}
	t, _ := v.Tombstone(kept.Original)
	return t.ACL
}

// restore renames a copy. Cyrus keeps its ACL (mboxlist.c, mboxlist_renamemailbox), so one that changes its owner gets a new
// ACL first: the former owner's name may be another person's by now.
func restore(ctx context.Context, v *fsm.View, c *cyrusadmin.Client, f Folder) error {
	former, next := f.owners(c.Namespace())
	setAside := cyrussync.IsSetAside(c.Namespace(), f.Copy)
	if former == next && !setAside {
		return c.Rename(ctx, f.Copy, f.Name)
	}
	before, err := c.Folder(ctx, f.Copy)
	if err != nil {
		return err
	}
	after := before
	after.ACL = ""
	granted := before.ACL
	if setAside { // the replica may have missed a revocation
		granted = granted.Common(lastMappedACL(v, c.Namespace(), f))
	}
	for id, rights := range granted.Entries {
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
