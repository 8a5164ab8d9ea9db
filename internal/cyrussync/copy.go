package cyrussync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

const (
	// LargeFolder is the number of messages above which listing them delays the folder's writers noticeably.
	LargeFolder = 5000
	// smallBacklog is how many new messages of a large folder are left to XFER, which finds them without a list.
	smallBacklog = 200
)

// Round is the result of one Copy.
type Round struct {
	Traffic
	// Folders is how many the source has, and Equal how many of them needed nothing.
	Folders, Equal int
	// Postponed are large folders that were not allowed. Switching now would copy them while the user is locked out.
	Postponed []mbox.Name
	// Unfinished are folders that changed while they were read, or have a message whose file is missing or corrupt.
	Unfinished []mbox.Name
	// Unreadable has the first such message of each folder.
	Unreadable []Unreadable
	// Read are the folders that the source could open.
	Read map[mbox.Name]bool
}

// Unreadable is a message whose file the source did not send.
type Unreadable struct {
	Folder mbox.Name
	UID    uint32
}

func (u Unreadable) Error() string { return fmt.Sprintf("UID %d: %v", u.UID, errUnfinished) }
func (u Unreadable) Unwrap() error { return errUnfinished }

// FolderError is the failure of a Copy at one folder.
type FolderError struct {
	Folder mbox.Name
	Err    error
}

func (e *FolderError) Error() string { return fmt.Sprintf("copying %s: %v", e.Folder, e.Err) }
func (e *FolderError) Unwrap() error { return e.Err }

// Prepare is called once, before a move first writes to the target. It fails with ErrForeignCopy if the target has any
// mailbox of the root, and with ErrSharedFiles.
func (p *Pair) Prepare(ctx context.Context, root mbox.Name) error {
	if err := Movable(root); err != nil {
		return err
	}
	copies, err := p.folders(ctx, p.Target, root)
	if err != nil {
		return at(p.Target, err)
	}
	folders, err := p.sourceFolders(ctx, root)
	if err != nil {
		return err
	}
	if len(copies) > 0 {
		return fmt.Errorf("%w: %s has %s", ErrForeignCopy, server(p.Target), copies[0].Name)
	}
	if err := p.checkReplicaNamesake(ctx, folders[0]); err != nil {
		return err
	}
	if err := p.checkUnshared(ctx, p.Index, folders); err != nil {
		return err
	}
	if root.IsInbox() {
		if err := p.addQuotasAbove(ctx, root, folders); err != nil {
			return err
		}
	}
	// Scripts from before Cyrus 3.6 are invisible to Snapshot, and XFER can lose which is active (Cyrus issue 5547).
	if user, ok := owner(root); ok && p.Source.HasSieveFolders() && !slices.ContainsFunc(folders, isScripts) {
		return at(p.Source, p.Source.MigrateScripts(ctx, user))
	}
	return nil
}

// CheckUnshared fails with ErrSharedFiles if a folder that the Pair has read shares its directory with another mailbox, which
// the switch would delete. It is called just before the switch, because Prepare can be days earlier.
func (p *Pair) CheckUnshared(ctx context.Context) error {
	folders := make([]cyrusadmin.Folder, 0, len(p.sourceHad))
	for id, name := range p.sourceHad {
		folders = append(folders, cyrusadmin.Folder{Name: name, UniqueID: id})
	}
	err := p.checkUnshared(ctx, p.Index, folders)
	if err == nil {
		p.unshared = byUniqueID(folders)
	}
	return err
}

// recheckUnshared covers the time in which a move has waited for its switch. The user is held by now, so the source is listed only
// if a folder is newer than CheckUnshared, or another mailbox has taken its ID.
func (p *Pair) recheckUnshared(ctx context.Context, folders []cyrusadmin.Folder) error {
	if p.unshared == nil || !p.Source.HasSieveFolders() || !p.Source.HasIDs() {
		return nil
	}
	if !slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return p.unshared[f.UniqueID].Name != f.Name }) {
		if _, same, err := stillOwnIDs(ctx, p.Source, folders, true); same || err != nil {
			return at(p.Source, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, heldListing)
	defer cancel()
	if err := p.checkUnshared(ctx, nil, folders); err != nil {
		return fmt.Errorf("checking the folders that have changed since the copy: %w", err)
	}
	return nil
}

// heldListing is how long a user may wait for a listing. After that the attempt fails, and the next one lists before the hold.
const heldListing = 5 * time.Second

// checkUnshared asks the source itself, because the cluster knows of duplicates only at version 5, and only after a search.
func (p *Pair) checkUnshared(ctx context.Context, index *Index, folders []cyrusadmin.Folder) error {
	other, folder, err := index.sharing(ctx, p.Source, folders, true, time.Time{})
	if err == nil && other != "" {
		return fmt.Errorf("%s and %s on %s %w", other, folder, server(p.Source), ErrSharedFiles)
	}
	return at(p.Source, err)
}

func isScripts(f cyrusadmin.Folder) bool { return f.Type == "f" } // MBTYPE_SIEVE

// hasAlarms is true for calendars and JMAP submissions. Cyrus: mboxlist.c, mboxlist_mbtype_to_string.
func hasAlarms(f cyrusadmin.Folder) bool { return strings.ContainsAny(f.Type, "cs") }

// alarmsLast orders folders for a copy, because calalarmd also acts on copies (Cyrus: caldav_alarm.c). Children such as
// #calendars.Attachments stay behind their parent, or Cyrus 3.6 would try to create it (mboxlist.c, mboxlist_update_intermediaries).
func alarmsLast(folders []cyrusadmin.Folder) []cyrusadmin.Folder {
	var first, last []cyrusadmin.Folder
	for _, f := range folders {
		isParent := func(other cyrusadmin.Folder) bool { return strings.HasPrefix(string(f.Name), string(other.Name)+".") }
		if hasAlarms(f) || slices.ContainsFunc(last, isParent) {
			last = append(last, f)
		} else {
			first = append(first, f)
		}
	}
	return append(first, last...)
}

// Copy brings the target's copy of the root up to date, without telling the map and while the source stays in use.
// Before it lists a folder with more than LargeFolder messages it asks allowLarge, unless that is nil.
// It fails with ErrCopyChanged if it finds that something else has written to the copy.
func (p *Pair) Copy(ctx context.Context, root mbox.Name, allowLarge func() bool) (round Round, err error) {
	p.sent = Traffic{}
	defer func() { round.Traffic, p.previous = p.sent, nil }()
	folders, found, err := p.readBoth(ctx, root)
	if err != nil {
		return round, err
	}
	if err := p.checkOnlyCopiedFolders(found); err != nil {
		return round, err
	}
	copies, err := p.alignNames(ctx, folders, found)
	if err != nil {
		return round, err
	}
	partition, err := p.ensureRoot(ctx, folders[0], copies)
	if err != nil {
		return round, err
	}
	if err := p.CheckNotFull(ctx, partition); err != nil {
		return round, err
	}
	round.Folders, round.Read = len(folders), map[mbox.Name]bool{}
	for _, f := range alarmsLast(folders) {
		round.Read[f.Name] = true
		old, exists := copies[f.UniqueID]
		if !exists {
			old = cyrusadmin.Folder{Name: f.Name, Partition: partition}
		}
		if err := p.update(ctx, f, old, allowLarge, &round); err != nil {
			return round, err
		}
	}
	err = p.unstage(ctx) // it can still add to round
	return round, err
}

// readBoth returns the root's folders and their copies. It fails if the target has another root of that name.
func (p *Pair) readBoth(ctx context.Context, root mbox.Name) (folders, found []cyrusadmin.Folder, err error) {
	// The target is read first. So the source's state is never the older one, and the target's is not that of a user who has
	// already arrived.
	if found, err = p.folders(ctx, p.Target, root); err != nil {
		return nil, nil, at(p.Target, err)
	}
	if folders, err = p.sourceFolders(ctx, root); err != nil {
		return nil, nil, err
	}
	if len(found) > 0 && found[0].Name == root && found[0].UniqueID != folders[0].UniqueID {
		return nil, nil, fmt.Errorf("%w: %s has another %s", ErrForeignCopy, server(p.Target), root)
	}
	return folders, found, nil
}

// ensureRoot adds the root without messages to the copies if they lack it, and returns its partition. That partition is then
// known to exist.
func (p *Pair) ensureRoot(ctx context.Context, f cyrusadmin.Folder, copies map[string]cyrusadmin.Folder) (partition string, err error) {
	if copied, ok := copies[f.UniqueID]; ok {
		return copied.Partition, nil
	}
	f = f.Partial(0, 1)
	f.Partition = cmp.Or(p.Partition, f.Partition)
	copies[f.UniqueID] = f
	return f.Partition, keepSeen(ctx, p.Target, f.Name, nil, func() error { return p.written(p.Target.Apply(ctx, f, nil)) })
}

// update copies one folder if that is necessary and allowed. It leaves the last command to finishPrevious.
func (p *Pair) update(ctx context.Context, f, old cyrusadmin.Folder, allowLarge func() bool, round *Round) error {
	if f.SameMessages(old) && f.ACL == old.ACL {
		round.Equal++
		return nil
	}
	if f.LastUID > LargeFolder {
		switch count, err := p.Source.MessageCount(ctx, f.Name); {
		case err != nil:
			return round.failed(f.Name, at(p.Source, err))
		case count <= LargeFolder, p.noBacklog && old.LastUID < f.LastUID:
		case p.leavesToXfer(f, old):
			return nil
		case allowLarge != nil && !allowLarge():
			round.Postponed = append(round.Postponed, f.Name)
			return nil
		}
	}
	finish, err := p.sendFolder(ctx, f, old)
	if err == nil {
		p.previous = func() error { return round.failed(f.Name, finish()) }
	}
	return round.failed(f.Name, err)
}

// leavesToXfer reports whether a large folder has changed only a little since it was copied. An unfinished copy may have stopped
// at a corrupt file, which XFER would not name.
func (p *Pair) leavesToXfer(f, old cyrusadmin.Folder) bool {
	finished := old.ModSeq > 1 && !p.partial[f.UniqueID]
	return finished && old.ModSeq < f.ModSeq && old.LastUID <= f.LastUID && f.LastUID-old.LastUID <= smallBacklog
}

// failed records a folder that the next round may complete, and returns any other error with the folder's name.
func (r *Round) failed(folder mbox.Name, err error) error {
	if previous, ok := errors.AsType[*FolderError](err); ok {
		return previous
	}
	if message, ok := errors.AsType[Unreadable](err); ok {
		r.Unreadable = append(r.Unreadable, message)
	}
	switch {
	case errors.Is(err, errUnfinished), errors.Is(err, cyrusadmin.ErrNoMailbox), errors.Is(err, cyrusadmin.ErrChecksum):
		r.Unfinished = append(r.Unfinished, folder)
	case err != nil:
		return &FolderError{folder, err}
	}
	return nil
}

// alignNames removes and renames copies as the user has done at the source. It returns the remaining ones by unique ID.
func (p *Pair) alignNames(ctx context.Context, folders, found []cyrusadmin.Folder) (map[string]cyrusadmin.Folder, error) {
	wanted, copies, taken := byUniqueID(folders), byUniqueID(found), byName(found)
	checkIDs := sync.OnceValues(func() (IDCheck, error) { return CheckIDs(ctx, p.Target, found) }) // most rounds delete nothing
	drop := func(f cyrusadmin.Folder) error {
		ids, err := checkIDs()
		if err != nil {
			return err
		}

		delete(copies, f.UniqueID)
		delete(taken, f.Name)
		return Delete(ctx, p.ownCopy(folders[0].Name, []cyrusadmin.Folder{f}, ids))
	}
	var misnamed []cyrusadmin.Folder
	for _, f := range slices.Backward(found) {
		if w, ok := wanted[f.UniqueID]; ok && w.Name != f.Name {
			misnamed = append(misnamed, f)
		} else if !ok {
			if err := drop(f); err != nil {
				return nil, err
			}
		}
	}
	for len(misnamed) > 0 {
		i := slices.IndexFunc(misnamed, func(f cyrusadmin.Folder) bool { return taken[wanted[f.UniqueID].Name].Name == "" })
		f, renamed := misnamed[max(i, 0)], false
		misnamed = slices.Delete(misnamed, max(i, 0), max(i, 0)+1)
		name := wanted[f.UniqueID].Name
		if i >= 0 {
			if err := p.guard(ctx, p.Target, f.Name); err != nil {
				return nil, err
			}
			err := p.Target.LocalRename(ctx, f, name)
			if _, refused := errors.AsType[*imapclient.StatusError](err); err != nil && !refused {
				return nil, at(p.Target, err)
			}
			renamed = err == nil
		}
		if !renamed { // folders have swapped names, or Cyrus cannot undelete one: it is copied again
			if err := drop(f); err != nil {
				return nil, err
			}
			continue
		}
		delete(taken, f.Name)
		f.Name = name
		copies[f.UniqueID], taken[name] = f, f
	}
	return copies, nil
}
