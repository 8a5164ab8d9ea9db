package cyrussync

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// ErrUnreached means that Wipe has removed what it could, and that some files stay.
var ErrUnreached = errors.New("some files cannot be reached")

// Leftovers describes the files that XFER has left at the source of a move.
type Leftovers struct {
	Summary
	// Moved is when the switch began.
	Moved time.Time
	// Noted is the result of NoteLeftovers.
	Noted bool
}

// LeavesFiles reports whether an XFER may have left the user's files at the source. Every release does if the partition's name
// changes (Cyrus issue 5548).
func (p *Pair) LeavesFiles(ctx context.Context, moved Summary) (bool, error) {
	deletes, err := p.xferDeletesFiles(ctx)
	return !deletes || len(moved.Partitions) > 1 || p.Partition != "" && !slices.Contains(moved.Partitions, p.Partition), err
}

// xferDeletesFiles is true from Cyrus 3.6.3 and 3.8.1 on (Cyrus issue 4370).
func (p *Pair) xferDeletesFiles(ctx context.Context) (bool, error) {
	v, err := p.Source.Version(ctx)
	return slices.Compare(v[:], []int{3, 8, 1}) >= 0 || v[0] == 3 && v[1] == 6 && v[2] >= 3, at(p.Source, err)
}

// Wipe deletes the files that XFER has left at the source. The pair's target is the backend that holds the user now, or
// the user's deleted folders. It fails like Delete, also if the source has any mailbox of the user.
//
// No command reaches these files. So each folder is created again, empty and in its old place, and then deleted.
func (p *Pair) Wipe(ctx context.Context, root mbox.Name, l Leftovers) error {
	if !root.IsInbox() || len(l.Partitions) == 0 {
		return nil // RemoveOriginal leaves nothing
	}
	return Delete(ctx, Deletion{Site: p.Site, Copy: p.Source, InUse: p.Target, Root: root, TempDir: p.TempDir, leftovers: &l})
}

// EndWipe deletes the empty folders that an interrupted Wipe has left at a source, when Wipe itself is no longer allowed. If they
// stayed, a restored map could take them for the user's mailboxes. The old files go with them, so it fails like Delete unless
// the target of the move still has the user's mail, under any name.
func EndWipe(ctx context.Context, site Site, source *cyrusadmin.Client, target mbox.Server, root mbox.Name, l Leftovers) error {
	inbox, err := source.States(ctx, []mbox.Name{root})
	if err != nil || len(inbox) > 0 && !ofWipe(inbox[0]) {
		return at(source, err)
	}
	folders, err := source.Folders(ctx, root)
	if err != nil {
		return at(source, err)
	}
	folders = slices.DeleteFunc(folders, func(f cyrusadmin.Folder) bool { return !ofWipe(f) })
	if len(folders) == 0 {
		return nil
	}
	if err := checkRenamed(ctx, site, target, root, l); err != nil {
		return err
	}
	ids, err := CheckIDs(ctx, source, folders)
	if err != nil {
		return err
	}
	return keepSeen(ctx, source, root, folders, func() error {
		return Delete(ctx, Deletion{Site: site, Copy: source, Root: root, Folders: folders, IDs: ids, Force: true})
	})
}

// ofWipe reports whether Wipe has created a folder. Its directory may have old files, which Cyrus deletes with it
// (mailbox.c, mailbox_delete_files).
func ofWipe(f cyrusadmin.Folder) bool { return f.ACL == mbox.WipeACL && f.LastUID == 0 }

// checkRenamed is the second test of Delete for the old files of a user who may have another name by now.
func checkRenamed(ctx context.Context, site Site, holder mbox.Server, root mbox.Name, l Leftovers) error {
	if site.peers(holder).FailedOver.After(l.Moved) { // before dialing, because it may never start again
		return errFailedOver(holder)
	}
	c, err := site.Dialer.Dial(ctx, holder)
	if err != nil {
		return err
	}
	defer c.Close()
	found, err := c.FoldersByID(ctx, []string{l.UniqueID})
	if err != nil {
		return at(c, err)
	}
	if len(found) > 0 && found[0].Name.IsInbox() {
		root = found[0].Name
	}
	site.Index = nil // its listing may be from before the rename
	d := Deletion{Site: site, InUse: c, Root: root, leftovers: &l}
	if err := d.checkNotLost(ctx); err != nil {
		return err
	}
	_, _, err = d.checkArrived(ctx)
	return err
}

func (d Deletion) wipe(ctx context.Context) error {
	inbox, moved, err := d.checkArrived(ctx)
	if err == nil {
		err = d.persistInUse(ctx)
	}
	if err != nil {
		return err
	}
	// The layout of the last inbox decides where Cyrus looks for what the user has seen in the mailboxes that stay.
	if err := keepSeen(ctx, d.Copy, d.Root, moved, func() error { return d.wipeFolders(ctx, withParents(d.Root, moved)) }); err != nil {
		return err
	}
	if d.leftovers.Noted {
		// A note that stays does no harm, and the files are gone.
		_ = writeNote(ctx, d.InUse, inbox.Name, d.leftovers.noteKey(), "")
	}
	if n := d.leftovers.Folders - len(moved); n > 0 {
		return fmt.Errorf("%w: those of %d folders whose names are not known", ErrUnreached, n)
	}
	return nil
}

func (d Deletion) wipeFolders(ctx context.Context, folders []cyrusadmin.Folder) error {
	if err := d.removeEmpty(ctx, names(folders)); err != nil {
		return err
	}
	if err := d.checkUnshared(ctx, folders); err != nil {
		return err
	}
	// The directory is named after the unique ID from Cyrus 3.6 on, except for a user from an earlier release who has not been
	// relocated. Nothing shows which, so both are tried.
	layouts := []bool{false}
	if d.Copy.HasSieveFolders() {
		layouts = append(layouts, true)
	}
	var created []cyrusadmin.Folder
	defer func() { d.removeFromReplica(ctx, created) }()
	for _, partition := range d.leftovers.Partitions {
		for _, legacy := range layouts {
			for _, f := range folders {
				if err := d.guard(ctx, d.Copy, f.Name); err != nil {
					return err
				}
				created = append(created, cyrusadmin.EmptyFolder(f.Name, f.UniqueID, partition, mbox.WipeACL))
				if err := d.create(ctx, created[len(created)-1], legacy && f.Name == d.Root); err != nil {
					return at(d.Copy, fmt.Errorf("wiping %s: %w", f.Name, err))
				}
			}
			if err := d.removeEmpty(ctx, names(folders)); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkUnshared completes the first test of Delete: from Cyrus 3.6 on, mailboxes with one unique ID have one directory.
// Cyrus itself refuses only an ID whose latest record is of a mailbox that exists, and XFER has made that a tombstone.
func (d Deletion) checkUnshared(ctx context.Context, folders []cyrusadmin.Folder) error {
	other, folder, err := d.Index.sharing(ctx, d.Copy, folders, false, d.leftovers.Moved)
	if err == nil && other != "" {
		return keep(ErrKept, "%s on %s uses the files of %s, because they have the same unique ID", other, server(d.Copy), folder)
	}
	return at(d.Copy, err)
}

// create creates an empty folder. The folders of a user have the layout of the inbox, and the type "l" gives that the old one
// (Cyrus: mboxlist.c, mboxlist_createmailbox). sync_apply_mailbox refuses the type, but only after it has created the inbox.
func (d Deletion) create(ctx context.Context, f cyrusadmin.Folder, legacy bool) error {
	if legacy {
		old := f
		old.Type = "el"
		err := d.Copy.Apply(ctx, old, nil)
		if _, refused := errors.AsType[*imapclient.StatusError](err); !refused {
			return err
		}
	}
	return d.Copy.Apply(ctx, f, nil)
}

func errFailedOver(holder mbox.Server) error {
	return keep(ErrUnmatched, "%s has taken part in a failover or was restored since the move, and may lack mail", holder)
}

// checkArrived is the second test of Delete for files that cannot be read. It returns the inbox as it is now, and the folders that
// have left the files.
func (d Deletion) checkArrived(ctx context.Context) (inbox cyrusadmin.Folder, moved []cyrusadmin.Folder, err error) {
	l, holder := d.leftovers, server(d.InUse)
	if d.peers(holder).FailedOver.After(l.Moved) {
		return inbox, nil, errFailedOver(holder)
	}
	folders, err := d.Index.folders(ctx, d.InUse, d.Root, l.Moved, nil)
	if err != nil {
		return inbox, nil, at(d.InUse, err)
	}
	now := byUniqueID(folders)
	inbox, moved = now[l.UniqueID], folders
	switch {
	case inbox.Name == "":
		err = keep(ErrUnmatched, "%s does not have the %s that was moved: the user was renamed or purged, or it was set back", holder, d.Root)
	case l.Noted:
		moved = parseManifest(inbox.Note(l.noteKey()))
		// The user has deleted those that are gone.
		remaining := slices.DeleteFunc(slices.Clone(moved), func(f cyrusadmin.Folder) bool { return now[f.UniqueID].Name == "" })
		if len(moved) == 0 || firstBehind(remaining, folders) != "" {
			err = keep(ErrUnmatched, "%s may have been set back to before the move, and may lack mail", holder)
		}
	case len(folders) < l.Folders || summarize(folders).UIDs < l.UIDs:
		err = keep(ErrUnmatched, "%s has fewer folders or messages than were moved: it was set back, or the user has deleted folders", holder)
	}
	if err != nil {
		return inbox, nil, err
	}
	return inbox, moved, d.awaitReplica(ctx, d.InUse, folders)
}

// maxManifest is enough for about 700 folders. Replication sends a note with every change of its folder.
const maxManifest = 64 << 10

func (l Leftovers) noteKey() string { return fmt.Sprint("moved/", l.Moved.UnixMilli()) }

// NoteLeftovers lists the moved folders in a note on the inbox at the target, until Wipe, and reports whether it could. The list
// is too long for the cluster's state. It lets Wipe reach the folders that the user renames or deletes meanwhile, and a
// target that is set back to before the switch loses it.
func (p *Pair) NoteLeftovers(ctx context.Context, inbox mbox.Name, moved []cyrusadmin.Folder, when time.Time) bool {
	var text strings.Builder
	for _, f := range moved {
		fmt.Fprintf(&text, "%d %s %x ", f.LastUID, f.UniqueID, f.Name)
	}
	key := Leftovers{Moved: when}.noteKey()
	if text.Len() == 0 || text.Len() > maxManifest || writeNote(ctx, p.Target, inbox, key, text.String()) != nil {
		return false
	}
	f, err := p.Target.Folder(ctx, inbox)
	return err == nil && f.Note(key) == text.String()
}

func parseManifest(text string) (folders []cyrusadmin.Folder) {
	for words := range slices.Chunk(strings.Fields(text), 3) {
		if len(words) < 3 {
			return nil
		}
		uid, errUID := strconv.ParseUint(words[0], 10, 32)
		name, errName := hex.DecodeString(words[2])
		if errUID != nil || errName != nil {
			return nil
		}
		folders = append(folders, cyrusadmin.Folder{Name: mbox.Name(name), UniqueID: words[1], LastUID: uint32(uid)})
	}
	return folders
}

// writeNote changes a folder that may be in use. Cyrus refuses the state of one that has changed since it was read.
func writeNote(ctx context.Context, c *cyrusadmin.Client, name mbox.Name, key, text string) error {
	for attempt := 1; ; attempt++ {
		f, err := c.Folder(ctx, name)
		if err == nil {
			err = c.Apply(ctx, f.WithNote(key, text), nil)
		}
		if !errors.Is(err, cyrusadmin.ErrChecksum) || attempt == 5 {
			return err
		}
	}
}

// withParents adds the missing levels below root, and sorts root and parents first. Cyrus would create them itself, and register them in
// the map (mboxlist.c, mboxlist_update_intermediaries).
func withParents(root mbox.Name, folders []cyrusadmin.Folder) []cyrusadmin.Folder {
	all := slices.Clone(folders)
	for _, name := range MissingParents(root, names(folders)) {
		all = append(all, cyrusadmin.Folder{Name: name, UniqueID: newUniqueID()})
	}
	slices.SortFunc(all, func(a, b cyrusadmin.Folder) int {
		return cmp.Compare(strings.TrimPrefix(string(a.Name), string(root)), strings.TrimPrefix(string(b.Name), string(root)))
	})
	return all
}

// MissingParents returns the levels between an inbox and its folders that are not among them, parents first.
func MissingParents(inbox mbox.Name, folders []mbox.Name) (missing []mbox.Name) {
	known := map[mbox.Name]bool{inbox: true, inbox + ".INBOX": true} // Cyrus never creates the second
	for _, name := range folders {
		known[name] = true
	}
	for _, name := range folders {
		for strings.HasPrefix(string(name), string(inbox)+".") {
			if name = name[:strings.LastIndexByte(string(name), '.')]; !known[name] {
				known[name], missing = true, append(missing, name)
			}
		}
	}
	slices.Sort(missing)
	return missing
}

// removeEmpty deletes the folders that wipe has created. It fails if there is any other, or one has received mail.
func (d Deletion) removeEmpty(ctx context.Context, created []mbox.Name) error {
	folders, err := d.Index.folders(ctx, d.Copy, d.Root, d.leftovers.Moved, created)
	if err != nil || len(folders) == 0 {
		return at(d.Copy, err)
	}
	for _, f := range folders {
		if !ofWipe(f) {
			return keep(ErrCopyChanged, "%s has %s, so nothing is wiped there", server(d.Copy), f.Name)
		}
	}
	return d.remove(ctx, folders)
}
