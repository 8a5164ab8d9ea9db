package cyrussync

import (
	"context"
	"fmt"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// IDCheck says which of a backend's unique IDs belong to several mailboxes. From Cyrus 3.6 on, those have one directory
// (mboxlist.c, mbentry_datapath), so deleting one destroys the others. Delete requires an IDCheck, and refuses the zero value.
type IDCheck struct {
	server  mbox.Server
	all     bool
	checked map[string]cyrusadmin.Folder // unless all were
	shared  map[string][]mbox.Extern
}

// CheckIDs checks the unique IDs of some folders. It lists the backend, because no cached listing may allow a deletion.
func CheckIDs(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder) (IDCheck, error) {
	return IDCheck{checked: byUniqueID(folders)}.list(ctx, c)
}

// CheckAllIDs is CheckIDs for all mailboxes of a backend that serves no user.
func CheckAllIDs(ctx context.Context, c *cyrusadmin.Client) (IDCheck, error) {
	return IDCheck{all: true}.list(ctx, c)
}

// checkedBeforeSwitch stands for the CheckUnshared that a shared mailbox has passed before its switch. Another listing for each
// one would make a drain quadratic.
func checkedBeforeSwitch(c *cyrusadmin.Client, folders []cyrusadmin.Folder) IDCheck {
	return IDCheck{server: server(c), checked: byUniqueID(folders)}
}

func (k IDCheck) list(ctx context.Context, c *cyrusadmin.Client) (IDCheck, error) {
	k.server, k.shared = server(c), map[string][]mbox.Extern{}
	if !c.HasSieveFolders() || !c.HasIDs() {
		return k, nil
	}

	first := map[string]mbox.Extern{}
	err := c.IDs(ctx, func(name mbox.Extern, id string) {
		switch {
		case !k.covers(id):
		case first[id] == "":
			first[id] = name
		case k.shared[id] == nil:
			k.shared[id] = []mbox.Extern{first[id], name}
		default:
			k.shared[id] = append(k.shared[id], name)
		}
	})
	if err != nil {
		return IDCheck{}, fmt.Errorf("reading the unique IDs at %s: %w", k.server, err)
	}
	return k, nil
}

func (k IDCheck) covers(id string) bool { return k.all || k.checked[id].Name != "" }

// IsShared reports whether several mailboxes have a unique ID.
func (k IDCheck) IsShared(id string) bool { return len(k.shared[id]) > 0 }

// Sharers returns all mailboxes with a shared unique ID.
func (k IDCheck) Sharers(id string) []mbox.Extern { return k.shared[id] }

// Allow lets Delete destroy all mailboxes with a unique ID. The caller must know that none of them is in use.
func (k IDCheck) Allow(id string) { delete(k.shared, id) }

// permits returns why folders must not be deleted from a backend, or nil.
func (k IDCheck) permits(backend mbox.Server, folders []cyrusadmin.Folder) error {
	for _, f := range folders {
		if k.server != backend || !k.covers(f.UniqueID) {
			return keep(ErrKept, "the copy is kept, because the unique ID of %s on %s has not been checked: report this as a bug", f.Name, backend)
		}
		if sharers := k.shared[f.UniqueID]; len(sharers) > 0 {
			return keep(ErrSharedFiles, "the copy is kept, because %s and %s on %s %v", sharers[0], sharers[1], backend, ErrSharedFiles)
		}
	}
	return nil
}
