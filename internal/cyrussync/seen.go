package cyrussync

import (
	"context"
	"errors"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// readerBatch is how many users' seen state is held at once.
const readerBatch = 500

// CarrySeen copies what the readers have seen in the folders to the target. XFER carries only the owner's seen
// state (Cyrus issue 1073). It works before and after the switch, and keeps a state at the target that is newer.
// It returns the readers who have a state, which are usually few of those whom "anyone" stands for.
func (p *Pair) CarrySeen(ctx context.Context, folders []cyrusadmin.Folder, readers []mbox.UserID) ([]mbox.UserID, error) {
	moved := byUniqueID(folders)
	return carrySeen(ctx, p.Source, p.Target, readers, func(uniqueID string) bool { return moved[uniqueID].Name != "" })
}

type seenKey struct {
	user     mbox.UserID
	uniqueID string
}

func carrySeen(ctx context.Context, from, to *cyrusadmin.Client, readers []mbox.UserID, wanted func(uniqueID string) bool) (active []mbox.UserID, err error) {
	for batch := range slices.Chunk(readers, readerBatch) {
		states := map[seenKey]cyrusadmin.Seen{}
		var users []mbox.UserID
		err := from.SeenBy(ctx, batch, func(user mbox.UserID, s cyrusadmin.Seen) {
			if wanted(s.UniqueID) {
				states[seenKey{user, s.UniqueID}], users = s, append(users, user)
			}
		})
		if err != nil {
			return nil, at(from, err)
		}
		users = slices.Compact(users)
		if err := storeSeen(ctx, to, users, states); err != nil {
			return nil, err
		}
		active = append(active, users...)
	}
	return active, nil
}

// storeSeen writes those of the users' states that the backend has in no equal or newer form.
func storeSeen(ctx context.Context, c *cyrusadmin.Client, users []mbox.UserID, states map[seenKey]cyrusadmin.Seen) error {
	if len(states) == 0 {
		return nil
	}
	err := c.SeenBy(ctx, users, func(user mbox.UserID, there cyrusadmin.Seen) {
		if key := (seenKey{user, there.UniqueID}); there == states[key] || there.LastChange > states[key].LastChange {
			delete(states, key)
		}
	})
	for key, s := range states {
		if err == nil {
			err = c.SetSeen(ctx, key.user, s)
		}
		if errors.Is(err, cyrusadmin.ErrTooLong) {
			c.SeenSkipped, err = append(c.SeenSkipped, key.user), nil
		}
	}
	return at(c, err)
}

// keepSeen runs a change that creates or removes a user's inbox on a backend, and preserves what the user has seen in other
// people's mailboxes there. Cyrus: mboxname.c, mboxname_conf_getpath, looks for that state under the inbox's unique ID if
// the backend has the inbox, and under the user's name if not.
func keepSeen(ctx context.Context, c *cyrusadmin.Client, root mbox.Name, except []cyrusadmin.Folder, change func() error) error {
	user, ok := owner(root)
	if !ok {
		return change()
	}
	states := map[seenKey]cyrusadmin.Seen{}
	if err := c.SeenBy(ctx, []mbox.UserID{user}, func(_ mbox.UserID, s cyrusadmin.Seen) { states[seenKey{user, s.UniqueID}] = s }); err != nil {
		return at(c, err)
	}
	for _, f := range except {
		delete(states, seenKey{user, f.UniqueID})
	}
	if err := change(); err != nil {
		return err
	}
	return storeSeen(ctx, c, []mbox.UserID{user}, states)
}

// Readers returns the users other than the owner whom the folders' ACLs name. If everyone is set, an ACL also admits a
// group or "anyone", so any user may have a seen state.
func Readers(folders []cyrusadmin.Folder) (users []mbox.UserID, everyone bool) {
	for _, f := range folders {
		self, _ := mbox.Namespace{}.Owner(f.Name)
		for identifier, rights := range f.ACL.Entries {
			switch {
			case !strings.Contains(rights, "r") || strings.HasPrefix(identifier, "-") || identifier == string(self):
			case identifier == "anyone" || strings.HasPrefix(identifier, "group:"):
				everyone = true
			default:
				users = append(users, mbox.UserID(identifier))
			}
		}
	}
	slices.Sort(users)
	return slices.Compact(users), everyone
}
