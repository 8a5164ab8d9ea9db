package cyrussync

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const frozenPrefix = "murder-moving-"

// FrozenName returns the name under which MoveShared keeps a mailbox at the source, out of reach of its writers.
func FrozenName(name mbox.Name) mbox.Name {
	hash := sha256.Sum256([]byte(name))
	_, local := name.Split()
	return name[:len(name)-len(local)] + mbox.Name(fmt.Sprintf("%s%x", frozenPrefix, hash[:10]))
}

// IsTemporary reports whether a name is one that FrozenName returns, that of a probe outside the users, or an inbox of backend
// check. They do not belong in the map.
func IsTemporary(name mbox.Name) bool {
	_, local := name.Split()
	return strings.HasPrefix(string(local), frozenPrefix) || IsProbe(name) && !name.IsInbox() || strings.HasPrefix(string(name), "user."+CheckPrefix)
}

// Switch is the caller's part of MoveShared.
type Switch struct {
	// Done reports whether the map names the target. It must not answer from stale state.
	Done func(ctx context.Context) (bool, error)
	// Commit makes the map name the target, with the folder's partition and ACL.
	Commit func(ctx context.Context, f cyrusadmin.Folder) error
	// MoreReaders are users whose seen state is carried in addition to those in the ACL.
	MoreReaders []mbox.UserID
}

// MoveShared moves one shared mailbox without XFER: it renames it to FrozenName at the source, copies the rest, verifies the
// checksums, and commits. Clients must be kept away, because the source denies the mailbox from the first step on. After an
// error or a crash, call it again, or call Thaw if the map still names the source.
func (p *Pair) MoveShared(ctx context.Context, name mbox.Name, sw Switch) error {
	if done, err := sw.Done(ctx); err != nil || done {
		return err
	}
	copied, err := p.finalCopy(ctx, name, sw.MoreReaders)
	if err != nil {
		return err
	}
	if err := p.persist(ctx, server(p.Target)); err != nil {
		return err
	}
	return sw.Commit(ctx, copied)
}

// RemoveOriginal deletes what MoveShared has left at the source and its replica. It fails like Delete.
func (p *Pair) RemoveOriginal(ctx context.Context, name mbox.Name) error {
	return p.removeOriginal(ctx, p.Source, name, FrozenName(name))
}

// RemoveReplicated deletes a moved shared mailbox from the source's replica, in case RemoveOriginal could not. Replication never
// does: it ignores a mailbox that is renamed and deleted before it looks (Cyrus: sync_support.c, find_reserve_all).
func (p *Pair) RemoveReplicated(ctx context.Context, name mbox.Name) error {
	replica := p.peers(server(p.Source)).Replica
	if replica == "" {
		return nil
	}
	c, err := p.Dialer.Dial(ctx, replica)
	if err != nil {
		return fmt.Errorf("connecting to %s: %w", replica, err)
	}
	defer c.Close()
	return p.removeOriginal(ctx, c, name, name, FrozenName(name), c.HiddenName(FrozenName(name)))
}

func (p *Pair) removeOriginal(ctx context.Context, c *cyrusadmin.Client, name mbox.Name, candidates ...mbox.Name) error {
	folders, err := c.States(ctx, candidates)
	if err != nil || len(folders) == 0 {
		return at(c, err)
	}
	if err := p.guard(ctx, p.Source, name); err != nil {
		return err
	}
	failedOver := !p.peers(server(p.Target)).FailedOver.IsZero() // its UIDs may have a gap
	return Delete(ctx, Deletion{Site: p.Site, Copy: c, InUse: p.Target, Root: name, Folders: folders, TempDir: p.TempDir,
		IDs: checkedBeforeSwitch(c, folders),
		Had: func(_, arrived cyrusadmin.Folder) uint32 {
			if failedOver && c == p.Source {
				return 0
			}
			return arrived.LastUID
		}})
}

// finalCopy freezes the mailbox and returns its copy, which is then complete.
func (p *Pair) finalCopy(ctx context.Context, name mbox.Name, moreReaders []mbox.UserID) (none cyrusadmin.Folder, err error) {
	f, err := p.freeze(ctx, name)
	if err != nil {
		return none, err
	}
	old, err := p.Target.Folder(ctx, name)
	switch {
	case err != nil:
		return none, at(p.Target, err)
	case old.UniqueID != f.UniqueID:
		return none, fmt.Errorf("%w: %s has another %s", ErrForeignCopy, server(p.Target), name)
	case f.SameMessages(old): // the rest of its state may still differ
		goal := f
		goal.Name, goal.Partition = name, old.Partition
		err = p.written(p.Target.Apply(ctx, goal, nil))
	default:
		err = p.copyFolder(ctx, f, old)
	}
	if err != nil {
		return none, fmt.Errorf("copying %s: %w", name, err)
	}
	copied, err := p.Target.Folder(ctx, name)
	if err != nil {
		return none, at(p.Target, err)
	}
	if !copied.SameMessages(f) {
		return none, fmt.Errorf("%s: %w", name, ErrCopyChanged)
	}
	readers, _ := Readers([]cyrusadmin.Folder{f})
	if _, err := p.CarrySeen(ctx, []cyrusadmin.Folder{f}, append(readers, moreReaders...)); err != nil {
		return none, err
	}
	return copied, p.unstage(ctx)
}

// freeze renames the mailbox unless that has been done, and returns its final state. The target then has a copy.
func (p *Pair) freeze(ctx context.Context, name mbox.Name) (f cyrusadmin.Folder, err error) {
	if f, err = p.Source.Folder(ctx, FrozenName(name)); !errors.Is(err, cyrusadmin.ErrNoMailbox) {
		return f, at(p.Source, err)
	}
	if _, err := p.Copy(ctx, name, func() bool { return false }); err != nil {
		return f, err
	}
	if f, err = p.Source.Folder(ctx, name); err != nil {
		return f, at(p.Source, err)
	}
	if err := p.copyQuota(ctx, f); err != nil { // the frozen mailbox is outside its quota root
		return f, err
	}
	if err := p.Source.LocalRename(ctx, f, FrozenName(name)); err != nil {
		return f, at(p.Source, fmt.Errorf("renaming %s: %w", name, err))
	}
	f, err = p.Source.Folder(ctx, FrozenName(name))
	return f, at(p.Source, err)
}

// copyQuota gives the target the folder's quota root. One above the folder that the target has already is left as it is.
func (p *Pair) copyQuota(ctx context.Context, f cyrusadmin.Folder) error {
	if f.QuotaRoot == "" {
		return nil
	}
	want, err := p.Source.QuotaLimits(ctx, f.QuotaRoot)
	if err != nil {
		return at(p.Source, err)
	}
	got, err := p.Target.QuotaLimits(ctx, f.QuotaRoot)
	if err != nil || got == want || want.Root == "" || got.Root != "" && f.QuotaRoot != f.Name {
		return at(p.Target, err)
	}
	return p.written(p.Target.SetQuotaLimits(ctx, want))
}

// Thaw gives a mailbox that MoveShared has frozen its name back, and does nothing if there is none. The map must still name
// the source.
func Thaw(ctx context.Context, source *cyrusadmin.Client, name mbox.Name) error {
	f, err := source.Folder(ctx, FrozenName(name))
	if errors.Is(err, cyrusadmin.ErrNoMailbox) {
		return nil
	} else if err == nil {
		err = source.LocalRename(ctx, f, name)
	}
	return at(source, err)
}
