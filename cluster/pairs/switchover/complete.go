package switchover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// maxRounds limits how often a seen state is copied while its reader changes it.
const maxRounds = 10

// complete gives a replica with equal mailboxes what it lacks outside them. Users keep working.
//
// Cyrus: the first copy takes quotas, subscriptions and seen states only along with a user who has an inbox on the backend
// (sync_support.c, sync_do_user). That leaves out the quotas of shared mailboxes, and readers from other backends.
func (w *worker) complete(ctx context.Context, p pair) error {
	v, ns := w.host.State(), p.backend.Namespace()
	for root := range p.quotaRoots {
		if err := w.task.Continue(); err != nil {
			return err
		}
		if err := cyrusadmin.ReplicateQuota(ctx, p.backend, p.replica, root); err != nil {
			return fmt.Errorf("copying the quota of %s: %w", root, err)
		}
	}
	names := mailboxesAt(v, w.From)
	for _, name := range names {
		if user, _ := ns.Owner(name); name.IsInbox() {
			if err := w.task.Continue(); err != nil {
				return err
			}
			if err := cyrusadmin.CopySubscriptions(ctx, p.backend, p.replica, user); err != nil {
				return fmt.Errorf("copying the subscriptions of %s: %w", user, err)
			}
		}
	}
	for users := range slices.Chunk(readers(v, ns, names), batch) {
		if err := w.task.Continue(); err != nil {
			return err
		}
		if err := p.copySeen(ctx, users); err != nil {
			return fmt.Errorf("copying seen states: %w", err)
		}
	}
	return w.relinkScripts(ctx, p.replica, names)
}

// readers returns the users who may have a seen state for one of the mailboxes.
func readers(v *fsm.View, ns mbox.Namespace, names []mbox.Name) []mbox.UserID {
	users, everyone := map[mbox.UserID]bool{}, false
	for _, name := range names {
		e, _ := v.Get(name)
		named, open := cyrussync.Readers([]cyrusadmin.Folder{{Name: name, ACL: e.ACL}})
		everyone = everyone || open
		for _, user := range named {
			users[user] = true
		}
	}
	if everyone {
		v.Ascend("", func(e mbox.Entry) bool {
			if user, _ := ns.Owner(e.Name); e.Name.IsInbox() {
				users[user] = true
			}
			return true
		})
	}
	return slices.Sorted(maps.Keys(users))
}

// copySeen compares a user again after each write, which may have replaced a newer state that was replicated meanwhile.
func (p pair) copySeen(ctx context.Context, users []mbox.UserID) error {
	type key struct {
		user    mbox.UserID
		mailbox string
	}
	for range maxRounds {
		lacking, active := map[key]cyrusadmin.Seen{}, []mbox.UserID{}
		err := p.backend.SeenBy(ctx, users, func(user mbox.UserID, s cyrusadmin.Seen) {
			lacking[key{user, s.UniqueID}], active = s, append(active, user)
		})
		if err != nil || len(active) == 0 {
			return err
		}
		err = p.replica.SeenBy(ctx, slices.Compact(active), func(user mbox.UserID, s cyrusadmin.Seen) {
			if k := (key{user, s.UniqueID}); lacking[k].UIDs == s.UIDs {
				delete(lacking, k)
			}
		})
		if err != nil {
			return err
		}
		written := map[mbox.UserID]bool{}
		for k, s := range lacking {
			if err := p.replica.SetSeen(ctx, k.user, s); err == nil {
				written[k.user] = true
			} else if !errors.Is(err, cyrusadmin.ErrTooLong) { // no retry would help
				return err
			}
		}
		if users = slices.Collect(maps.Keys(written)); len(users) == 0 {
			return nil
		}
	}
	return fmt.Errorf("that of %s keeps changing", users[0])
}

// relinkScripts applies RelinkScript to the mailboxes that hold Sieve scripts. A second call skips those that are unchanged,
// because a delivery would miss the link while Cyrus replaces it.
func (w *worker) relinkScripts(ctx context.Context, c *cyrusadmin.Client, names []mbox.Name) error {
	if !c.HasSieveFolders() {
		return nil
	}
	folders, err := c.States(ctx, slices.DeleteFunc(names, func(name mbox.Name) bool { return !strings.HasSuffix(string(name), ".#sieve") }))
	for _, f := range folders {
		if w.linked[f.Name] == f.ModSeq {
			continue
		}
		if err := w.task.Continue(); err != nil {
			return err
		}
		if err := c.RelinkScript(ctx, f.Name); err == nil {
			w.linked[f.Name] = f.ModSeq
		} else if !errors.Is(err, cyrusadmin.ErrNoMailbox) && !errors.Is(err, cyrusadmin.ErrChecksum) { // changed meanwhile
			return fmt.Errorf("activating the script in %s on %s: %w", f.Name, w.To, err)
		}
	}
	return err
}
