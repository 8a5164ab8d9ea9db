package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// sync_client sends a folder under its present name, but finds a rename only if one batch has both names (sync_support.c,
// do_folders). The other name can be in a later log file, belong to another user, or have been purged. The replica then refuses the
// folder, because its name or its unique ID is in use, and sync_client never reaches the later file. The replica also refuses a new
// name beyond a quota on folders that the backend did not have at the time.
//
// So the relay puts a refused folder in its place on the replica. That deletes nothing.

// maxDisplaced is how many folders are renamed to free one name.
const maxDisplaced = 100

var errUnexplained = errors.New("the map's history does not show that a user has renamed or deleted it")

// concernsName reports whether the cause can be a name. Cyrus has no code for one that exists or exceeds a quota (sync_response).
// A rename fails with yet other codes, as when 3.12 sends the two halves of one in the wrong order (do_folders). Cyrus 3.6 crashes if it
// cannot create a user's #sieve (sync_apply_mailbox).
func (f *failure) concernsName() bool {
	if f == nil {
		return false
	}
	notCreated := f.isTaken() || f.reply == serverExited || strings.Contains(f.reply, "Unknown error")
	return f.Kind == "APPLY RENAME" || f.Kind == "APPLY MAILBOX" && notCreated
}

// placeRefused runs before the command that follows a refusal. It does not wait for a second one, because Cyrus may drop the
// change of a shared mailbox.
func (c *session) placeRefused() {
	f := c.dialogue.refused()
	if f != c.placed {
		c.placed = f
		c.placeFailed(f)
	}
}

func (c *session) placeFailed(f *failure) {
	if !f.concernsName() {
		return
	}

	err := c.withPlacement(func(ctx context.Context, p *placement) error { return p.place(ctx, mbox.Name(f.Mailbox)) })
	if err != nil {
		c.host.Log.Info("cannot give a folder its name on the replica", "backend", c.backend, "mailbox", f.Mailbox, "err", err)
	}
}

// placement is one repair.
type placement struct {
	*session
	source, target *cyrusadmin.Client
	history        *lineage.History // read at its first use
}

// withPlacement does nothing before Cyrus 3.6, where each lookup by ID lists all mailboxes. That leaves only releaseID.
//
// A repair renames folders by their names, so no lane may give one of those to another folder meanwhile.
func (c *session) withPlacement(do func(context.Context, *placement) error) error {
	placing := c.placing()
	placing.Lock()
	defer placing.Unlock()

	return c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		if !backend.HasSieveFolders() || !replica.HasSieveFolders() {
			return nil
		}
		if _, err := c.host.Barrier(ctx); err != nil {
			return err
		}
		return do(ctx, &placement{session: c, source: backend, target: replica})
	})
}

func (c *session) placing() *sync.RWMutex {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &c.historyOf(c.backend).placing
}

// awaitPlacement takes a command before it is forwarded, and delays one that adds a name.
func (c *session) awaitPlacement(r csync.Request) {
	if r.Kind == "APPLY RENAME" || r.Kind == "APPLY MAILBOX" && !c.lookup.hasListed(r) {
		placing := c.placing()
		placing.RLock()
		defer placing.RUnlock()
	}
}

func (p *placement) place(ctx context.Context, name mbox.Name) error {
	originals, err := p.source.States(ctx, []mbox.Name{name})
	if err != nil || len(originals) == 0 {
		return err
	}
	original := originals[0]
	copies, err := p.target.FoldersByID(ctx, []string{original.UniqueID})
	if err != nil || len(copies) > 0 && copies[0].Name == name {
		return err
	}

	var renames []pendingRename
	if len(copies) > 0 {
		if !p.wasRenamed(copies[0], original) {
			return fmt.Errorf("%s: %w", copies[0].Name, errUnexplained)
		}
		renames = append(renames, pendingRename{copies[0], name})
	}
	if err := p.free(ctx, name, renames); err != nil || len(copies) > 0 {
		return err
	}

	missing, err := highestMissing(ctx, p.target, name)
	if err != nil {
		return err
	}
	if missing != "" {
		return p.createOrphan(ctx, original, missing)
	}
	return p.createBeyondLimit(ctx, original)
}

// free renames the replica's folder of that name, if there is one, and then does the renames that wait for it.
func (p *placement) free(ctx context.Context, name mbox.Name, waiting []pendingRename) error {
	renames, err := p.displace(ctx, waiting, name)
	if err != nil {
		return err
	}
	for _, r := range slices.Backward(renames) {
		if err := p.rename(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// displace adds the renames that free a name. Each must precede the one before it.
func (p *placement) displace(ctx context.Context, renames []pendingRename, name mbox.Name) ([]pendingRename, error) {
	for len(renames) < maxDisplaced {
		if len(renames) > 0 && renames[0].copied.Name == name { // a cycle
			aside := pendingRename{renames[0].copied, cyrusadmin.SwapName(renames[0].copied)}
			renames[0].copied.Name = aside.to
			return append(renames, aside), nil
		}

		occupants, err := p.target.States(ctx, []mbox.Name{name})
		if err != nil || len(occupants) == 0 {
			return renames, err
		}
		name, err = p.destination(ctx, occupants[0])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", occupants[0].Name, err)
		}
		renames = append(renames, pendingRename{occupants[0], name})
	}
	return nil, fmt.Errorf("more than %d folders would have to be renamed", maxDisplaced)
}

// destination returns the name that one of the replica's folders should have. One that the backend has purged becomes a deleted one.
func (p *placement) destination(ctx context.Context, copied cyrusadmin.Folder) (mbox.Name, error) {
	originals, err := p.source.FoldersByID(ctx, []string{copied.UniqueID})
	switch {
	case err != nil:
		return "", err
	case len(originals) > 0 && p.wasRenamed(copied, originals[0]):
		return originals[0].Name, nil
	case len(originals) > 0 || copied.Name.IsInbox():
		return "", errUnexplained
	case copied.LastUID == 0: // it never had mail, like a parent that the replica has created (mboxlist.c, mboxlist_update_intermediaries)
		return p.target.NameIfDeleted(copied.Name, time.Now()), nil
	}

	// Cyrus also omits a folder that it cannot open, so all that have had this name and still exist must be readable.
	present, witnessed := p.departures(copied.Name)
	existing := slices.DeleteFunc(slices.Clone(present), func(n mbox.Name) bool { return n == "" || p.admin.Namespace().IsDeleted(n) })
	readable, err := p.source.States(ctx, existing)
	if err != nil {
		return "", err
	}
	originals, err = p.source.FoldersByID(ctx, []string{copied.UniqueID}) // a rename can have hidden it from the first lookup
	if err != nil {
		return "", err
	}

	purged := witnessed && len(existing) < len(present) && len(readable) == len(existing) && len(originals) == 0
	if !purged {
		return "", errUnexplained
	}
	return p.target.NameIfDeleted(copied.Name, time.Now()), nil
}

// wasRenamed needs the map's history for a rename to another owner, because two users' folders can have one unique ID.
func (p *placement) wasRenamed(copied, original cyrusadmin.Folder) bool {
	if copied.Identity() != original.Identity() || copied.Name == original.Name || copied.Name.IsInbox() || original.Name.IsInbox() {
		return false
	}

	present, witnessed := p.departures(copied.Name)
	ns := p.admin.Namespace()
	sameOwner := fsm.MoveRoot(copied.Name) == fsm.MoveRoot(original.Name) || isShared(ns, string(copied.Name)) && isShared(ns, string(original.Name))
	interrupted := copied.Name == cyrusadmin.SwapName(copied)
	return interrupted || witnessed && (slices.Contains(present, original.Name) || sameOwner && len(present) > 0)
}

func (p *placement) departures(name mbox.Name) (present []mbox.Name, witnessed bool) {
	v := p.host.State()
	if p.history == nil {
		p.history = new(lineage.Read(v, 0))
	}
	return p.history.Departures(v, name)
}

func (p *placement) rename(ctx context.Context, r pendingRename) error {
	limit, err := p.target.FolderLimit(ctx, r.to)
	if err != nil {
		return err
	}
	if err := p.target.RenameBeyondLimit(ctx, limit, r.copied, r.to); err != nil {
		return err
	}
	p.recordPlaced(r.to)
	return nil
}

// createBeyondLimit leaves the messages to sync_client.
func (p *placement) createBeyondLimit(ctx context.Context, original cyrusadmin.Folder) error {
	limit, err := p.target.FolderLimit(ctx, original.Name)
	if err != nil || limit.Root == "" {
		return err
	}
	if err := p.target.CreateBeyondLimit(ctx, limit, original); err != nil {
		return err
	}
	p.recordPlaced(original.Name)
	return nil
}

func (p *placement) recordPlaced(name mbox.Name) {
	p.host.Log.Info("gave a folder its name on the replica", "backend", p.backend, "mailbox", name)

	// This is progress, so the pause before the next attempt must not grow.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures.stuck.count, p.historyOf(p.backend).sharedRetries.count = min(p.failures.stuck.count, 1), 0
}
