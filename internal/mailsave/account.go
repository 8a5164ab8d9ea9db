package mailsave

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// account is one attempt to save one account.
type account struct {
	*source
	c    *cyrusadmin.Client
	root mbox.Name
}

// snapshot is what Cyrus reports about an account's folders, one after another.
type snapshot struct {
	folders []cyrusadmin.Folder // the root first
	// omitted are the names of the map that it has not reported, except deleted ones.
	omitted []mbox.Name
}

func (s snapshot) stamp(settings mailrepo.Settings) string {
	sum := sha256.New()
	for _, f := range s.folders {
		fmt.Fprintln(sum, f.Stamp())
	}
	_ = json.NewEncoder(sum).Encode(settings) // a hash does not fail
	return fmt.Sprintf("%.16x", sum.Sum(nil))
}

func (a *account) save(ctx context.Context) (mailrepo.Entry, error) {
	began := a.Now().UTC()
	first, err := a.readFolders(ctx)
	if err != nil {
		return mailrepo.Entry{}, err
	}
	settings, err := a.readSettings(ctx, first.folders)
	if err != nil {
		return mailrepo.Entry{}, err
	}
	e, err := a.claim(ctx, first.folders[0].Identity())
	if err != nil {
		return mailrepo.Entry{}, err
	}

	// A repaired file changes no state, so what was unreadable is tried each time.
	repair := a.faulty[e.ID] || len(e.Unreadable) > 0
	if repair || len(first.omitted) > 0 || e.Stamp != first.stamp(settings) {
		if e, err = a.store(ctx, e, first, settings, repair); err != nil {
			return e, err
		}
	}

	e.Backend, e.Saved, e.Failure = a.server, began, ""
	return e, nil
}

func (a *account) readFolders(ctx context.Context) (s snapshot, err error) {
	mapped := a.Map.Names(a.root)
	names := slices.Concat(mapped, a.unmapped[a.root])
	if a.root.IsInbox() {
		names = append(names, a.root+".#sieve")
	}
	if s.folders, err = a.c.FoldersAmong(ctx, a.root, names); err != nil {
		return s, err
	}

	// Cyrus omits a folder whose index is lost as it omits a deleted one (sync_support.c, sync_mailbox_byentry).
	if len(s.folders) == 0 || s.folders[0].Name != a.root {
		return s, fmt.Errorf("%s cannot open %s: %w", a.server, a.root, cyrusadmin.ErrNoMailbox)
	}
	if _, at := a.Map.Place(a.root); at != a.server {
		return s, fmt.Errorf("%s has just left %s: %w", a.root, a.server, cyrusadmin.ErrNoMailbox)
	}

	reported := map[mbox.Name]bool{}
	for _, f := range s.folders {
		reported[f.Name] = true
	}
	s.omitted = slices.DeleteFunc(slices.Clone(mapped), func(n mbox.Name) bool { return reported[n] || a.c.Namespace().IsDeleted(n) })
	return s, nil
}

// claim returns the account's previous entry, or one with only an ID that no other account uses. Cyrus can give two users the
// same identity (cyrusadmin.Client.FreeSpace), and an erased ID stays hidden.
func (a *account) claim(ctx context.Context, identity string) (mailrepo.Entry, error) {
	if e := a.previous.entries[a.root]; e.Identity == identity && a.tryClaim(e.ID, "") == a.root {
		return e, nil
	}

	for n := 1; ; n++ {
		id := mailrepo.AccountID(identity)
		if n > 1 {
			id += fmt.Sprintf("-%d", n)
		}
		e, known := a.previous.byID(id)
		if a.erased[id] || known && e.Identity != identity {
			continue
		}

		holder := a.tryClaim(id, e.Name)
		taken, err := a.stillHas(ctx, holder, identity)
		if err != nil {
			return e, fmt.Errorf("checking whether it was renamed from %s: %w", holder, err)
		}
		if !taken {
			a.mu.Lock()
			a.claimed[id], e.ID = a.root, id
			a.mu.Unlock()
			return e, nil
		}
	}
}

// tryClaim returns the holder of an ID. One without any goes to its previous holder, or else to this account.
func (a *account) tryClaim(id string, previous mbox.Name) mbox.Name {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.claimed[id] = cmp.Or(a.claimed[id], previous, a.root)
	return a.claimed[id]
}

// stillHas reports whether another account has an identity now.
func (a *account) stillHas(ctx context.Context, other mbox.Name, identity string) (bool, error) {
	_, at := a.Map.Place(other)
	if other == a.root || at == "" {
		return false, nil
	}

	c, err := a.Dialer.Dial(ctx, at)
	if err != nil {
		return false, err
	}
	defer c.Close()

	f, err := c.Folder(ctx, other)
	if errors.Is(err, cyrusadmin.ErrNoMailbox) { // it cannot be opened, and keeps its backup
		return true, nil
	}
	return f.Identity() == identity, err
}
