package cyrussync

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// UIDGap is by how much a failover raises each folder's last UID and mod-sequence. The old server may have given the next ones
// to changes that it never replicated, and clients have cached those.
const UIDGap = 100_000

// NoRights stands for an empty ACL, which TakeOver would not write.
const NoRights mbox.ACL = "murder-failover\tl\t"

// aclFor returns the ACL to write for a wanted one, which is empty if it is unknown.
func aclFor(f cyrusadmin.Folder, wanted mbox.ACL) mbox.ACL {
	if wanted == NoRights && f.ACL == "" {
		return ""
	}
	return cmp.Or(wanted, f.ACL)
}

// Failover identifies one failover of a backend.
type Failover struct {
	Backend mbox.Server
	At      int64 // Unix seconds
}

// received has, by unique ID, how far a root's folders have had the messages of a failed-over backend. It is a note
// on the root, so it outlasts the messages and folders that the user deletes.
type received map[string]mark

// mark is the last UID of a folder, the time of its last message, and its mod-sequence.
type mark struct {
	uid        uint32
	at, modSeq uint64
}

func markOf(f cyrusadmin.Folder) mark { return mark{f.LastUID, f.LastAppend(), f.ModSeq} }

func (fo Failover) noteKey() string {
	hash := sha256.Sum256([]byte(fo.Backend))
	return fmt.Sprintf("failover/%x", hash[:6])
}

// received returns an empty result for the note of an earlier failover of the same backend.
func (fo Failover) received(root cyrusadmin.Folder) received {
	words := strings.Fields(root.Note(fo.noteKey()))
	if len(words) == 0 || words[0] != strconv.FormatInt(fo.At, 10) {
		return received{}
	}
	return parseMarks(words[1:])
}

func parseMarks(words []string) received {
	r := received{}
	for _, word := range words {
		numbers, id, _ := strings.Cut(word, ":")
		var m mark
		if _, err := fmt.Sscanf(numbers, "%d/%d/%d", &m.uid, &m.at, &m.modSeq); err == nil {
			r[id] = m
		}
	}
	return r
}

func (r received) words() (words []string) {
	for _, id := range slices.Sorted(maps.Keys(r)) {
		words = append(words, fmt.Sprintf("%d/%d/%d:%s", r[id].uid, r[id].at, r[id].modSeq, id))
	}
	return words
}

func (fo Failover) noted(root cyrusadmin.Folder, r received) cyrusadmin.Folder {
	return root.WithNote(fo.noteKey(), fmt.Sprintf("%d %s", fo.At, strings.Join(r.words(), " ")))
}

// timeNote holds the time of the last advance. Rescued messages are no later than that, but they can be later than their
// folder's LastAppend, which SYNCRESTORE does not set (Cyrus: sync_support.c, sync_restore_mailbox).
const timeNote = "rescued"

func notedAt(root cyrusadmin.Folder) uint64 {
	seconds, _ := strconv.ParseUint(root.Note(timeNote), 10, 64) // 0 without a note
	return seconds
}

// casAttempts limits how often a note is tried on a folder that keeps changing.
const casAttempts = 20

// changeNotes updates a root that may be in use. Cyrus refuses the state of a folder that has changed since it was read
// (sync_support.c, sync_apply_mailbox), which makes this a compare-and-swap.
func changeNotes(ctx context.Context, c *cyrusadmin.Client, root mbox.Name, change func(cyrusadmin.Folder) (_ cyrusadmin.Folder, changed bool)) error {
	for attempt := 1; ; attempt++ {
		f, err := c.Folder(ctx, root)
		if err != nil {
			return err
		}
		f, changed := change(f)
		if !changed {
			return nil
		}
		if err := c.Apply(ctx, f, nil); !errors.Is(err, cyrusadmin.ErrChecksum) || attempt == casAttempts {
			return err
		}
	}
}

// advance merges UIDs into the note of a root that may be in use, and returns the result.
func (fo Failover) advance(ctx context.Context, c *cyrusadmin.Client, root mbox.Name, merge func(received)) (marks received, err error) {
	err = changeNotes(ctx, c, root, func(f cyrusadmin.Folder) (cyrusadmin.Folder, bool) {
		marks = fo.received(f)
		merge(marks)
		return fo.noted(f, marks).WithNote(timeNote, strconv.FormatInt(time.Now().Unix(), 10)), !maps.Equal(marks, fo.received(f))
	})
	return marks, err
}

// Takeover is one attempt to prepare a replica's copies for users.
type Takeover struct {
	Failover
	Earlier   Journal // of earlier attempts
	ToJournal bool    // otherwise marks go straight into the root's note
	Floor     *Floor  // if the replica was restored from a backup
	gap       uint32  // if more than UIDGap
}

// TakeOver is Takeover.Prepare for a single root.
func (fo Failover) TakeOver(ctx context.Context, c *cyrusadmin.Client, root mbox.Name, acls map[mbox.Name]mbox.ACL) (failed map[mbox.Name]error, err error) {
	earlier, err := fo.ReadJournal(ctx, c)
	if err != nil {
		return nil, err
	}
	return Takeover{Failover: fo, Earlier: earlier}.Prepare(ctx, c, root, acls)
}

// Prepare gives each of a root's folders its ACL from acls, and a UIDGap. It first records how far each had come, for Rescue. It
// can be repeated, and returns the folders that Cyrus cannot open or change.
func (t Takeover) Prepare(ctx context.Context, c *cyrusadmin.Client, root mbox.Name, acls map[mbox.Name]mbox.ACL) (failed map[mbox.Name]error, err error) {
	folders, err := c.FoldersAmong(ctx, root, slices.Collect(maps.Keys(acls)))
	if err != nil {
		return nil, err
	}
	failed = make(map[mbox.Name]error, len(acls))
	for name := range acls {
		failed[name] = errors.New("it cannot be opened: run reconstruct (Debian: cyrus reconstruct)")
	}
	hasRoot := len(folders) > 0 && folders[0].Name == root
	_, rootIsNew := acls[root]
	var top cyrusadmin.Folder
	if hasRoot {
		top = folders[0]
	}
	if hasRoot && !rootIsNew {
		folders = folders[1:]
	}

	add := func(r received) {
		r.lowerTo(t.Earlier[journalRoot{root, top.UniqueID}].marks)
		for _, f := range folders {
			if _, known := r[f.UniqueID]; !known {
				r[f.UniqueID] = markOf(f)
			}
		}
	}
	marks := t.received(top)
	add(marks)
	switch {
	case !hasRoot:
	case t.ToJournal:
		err = t.writeJournal(ctx, c, top, marks)
	case rootIsNew: // the note is stored with its gap, before any other folder gets one
		folders[0] = t.noted(top, marks)
	default:
		marks, err = t.advance(ctx, c, root, add)
	}
	if err != nil {
		return nil, err
	}

	gap := max(t.gap, UIDGap)
	if err := relinkScripts(ctx, c, folders); err != nil {
		return nil, err
	}
	var goals []cyrusadmin.Folder
	for _, f := range folders {
		delete(failed, f.Name)
		goal := f
		goal.ACL = aclFor(f, acls[f.Name])
		if f.LastUID < marks[f.UniqueID].uid+UIDGap && !c.Namespace().IsDeleted(f.Name) {
			if t.Floor != nil {
				gap = max(t.Floor.gap(f.LastUID), UIDGap)
			}
			goal.LastUID, goal.ModSeq = f.LastUID+gap, f.ModSeq+uint64(gap)
		} else if goal.ACL == f.ACL && f.Name != root {
			continue
		}
		goal.CRC, goal.AnnotationCRC = 0, 0 // a wrong checksum is no reason to keep a user out
		goals = append(goals, goal)
	}
	refused, err := c.ApplyStates(ctx, goals)
	maps.Copy(failed, refused)
	return failed, err
}

// relinkScripts makes a server that has received a user's folders run the active script. A refusal is no reason to keep the user out.
func relinkScripts(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder) error {
	for _, f := range folders {
		if isScripts(f) && !c.Namespace().IsDeleted(f.Name) {
			if err := c.RelinkScript(ctx, f.Name); err != nil && !IsRefusal(err) {
				return at(c, err)
			}
		}
	}
	return nil
}

// IsRefusal reports whether a backend has declined one operation, and the connection is still usable.
func IsRefusal(err error) bool {
	_, refused := errors.AsType[*imapclient.StatusError](err)
	return refused || errors.Is(err, cyrusadmin.ErrNoMailbox) || errors.Is(err, cyrusadmin.ErrChecksum)
}

// Rename repeats the rename of one folder on a replica that has missed it, with its quota and its owner's subscription. An inbox
// must be renamed before its folders.
func Rename(ctx context.Context, c *cyrusadmin.Client, from, to mbox.Name) error {
	f, err := c.Folder(ctx, from)
	if err != nil {
		return err
	}
	if c.Namespace().IsDeleted(to) {
		return hide(ctx, c, f, to)
	}
	if f.QuotaRoot == from {
		q, err := c.QuotaLimits(ctx, from)
		if err == nil && q.Root != "" {
			q.Root = to
			err = c.SetQuotaLimits(ctx, q)
		}
		if err != nil {
			return err
		}
	}
	if user, ok := c.Namespace().Owner(to); ok && !to.IsInbox() {
		meta, err := c.Meta(ctx, c.Namespace().Inbox(user))
		if err == nil && slices.Contains(meta.Subscriptions, from) {
			err = c.Subscribe(ctx, user, to, true)
		}
		if err != nil && !IsRefusal(err) {
			return err
		}
	}
	return c.LocalRename(ctx, f, to)
}

// keptFrom is the first of the times, in 2038, that mark a mailbox as set aside. cyr_expire does not purge it before then.
const keptFrom = 0x7FFFF000

// SetAside gives a mailbox a name in the deleted hierarchy, where no user reaches it. With a zero deletedAt it is kept until an
// operator or a return decides about it; otherwise cyr_expire purges it in due course. Folders must precede their inbox.
func SetAside(ctx context.Context, c *cyrusadmin.Client, name mbox.Name, deletedAt time.Time) (mbox.Name, error) {
	f, err := c.Folder(ctx, name)
	if err != nil {
		return "", err
	}
	stamp := deletedAt.Unix()
	if deletedAt.IsZero() {
		stamp = keptFrom
	}
	_, local := name.Split()
	for ; ; stamp++ { // past the earlier mailboxes of that name
		to := name[:len(name)-len(local)] + mbox.Name(fmt.Sprintf("%s.%s.%08X", cmp.Or(c.Namespace().Deleted, "DELETED"), local, stamp))
		if _, err := c.Folder(ctx, to); errors.Is(err, cyrusadmin.ErrNoMailbox) {
			return to, hide(ctx, c, f, to)
		} else if err != nil {
			return "", err
		}
	}
}

// IsSetAside reports whether SetAside has chosen a name for a mailbox that is kept.
func IsSetAside(ns mbox.Namespace, name mbox.Name) bool {
	stamp, err := strconv.ParseUint(string(name[strings.LastIndexByte(string(name), '.')+1:]), 16, 32)
	return err == nil && stamp >= keptFrom && ns.IsDeleted(name)
}

func hide(ctx context.Context, c *cyrusadmin.Client, f cyrusadmin.Folder, to mbox.Name) error {
	// With mailbox_legacy_dirs, or before Cyrus 3.6, the script is found by the user's name, and would filter the next owner's mail.
	if user, ok := owner(f.Name); ok && !c.HasSieveFolders() || isScripts(f) {
		if err := c.DeactivateScript(ctx, user); err != nil && !IsRefusal(err) {
			return err
		}
	}
	return c.LocalRename(ctx, f, to)
}
