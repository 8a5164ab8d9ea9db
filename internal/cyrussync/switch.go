package cyrussync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// Summary is the part of a Snapshot that is small enough to store until the leftovers are wiped.
type Summary struct {
	UniqueID     string   `json:"id"` // of the root
	Folders      int      `json:"folders"`
	UIDs         uint64   `json:"uids"`             // the sum of the folders' last UIDs
	Annotations  int      `json:"annots,omitempty"` // of the folders
	Partitions   []string `json:"partitions"`       // at the source
	ActiveScript string   `json:"script,omitempty"`
	// TargetQuotas are the target's own quota roots above the user. See RestoreQuotas.
	TargetQuotas []cyrusadmin.Quota `json:"quotas,omitempty"`
}

// Snapshot is the state of a root at the source just before the switch. After a crash, one with only the Summary will do.
type Snapshot struct {
	Summary
	Detail []cyrusadmin.Folder
	meta   cyrusadmin.Meta
	quotas []cyrusadmin.Quota
}

// Snapshot reads the root's state at the source. The user is waiting, and a listing takes seconds on a large backend. So
// it reads the folders that the Pair has seen, and those that the caller names from the map. XFER moves all of them anyway.
func (p *Pair) Snapshot(ctx context.Context, root mbox.Name, names []mbox.Name) (s Snapshot, err error) {
	if p.root != root {
		if _, err := p.sourceFolders(ctx, root); err != nil {
			return s, err
		}
	}
	s.Detail, err = p.Source.FoldersAmong(ctx, root, append(slices.Collect(maps.Values(p.sourceHad)), names...))
	if err := cmp.Or(err, p.record(root, s.Detail)); err != nil {
		return s, at(p.Source, err)
	}
	if err := p.checkUnlisted(ctx, root); err != nil {
		return s, err
	}
	if err := p.recheckUnshared(ctx, s.Detail); err != nil {
		return s, err
	}
	s.Summary = summarize(s.Detail)
	for _, f := range s.Detail {
		if f.QuotaRoot == f.Name {
			q, err := p.Source.QuotaLimits(ctx, f.Name)
			if err != nil {
				return s, at(p.Source, err)
			}
			if q.Root != "" {
				s.quotas = append(s.quotas, q)
			}
		}
	}
	if root.IsInbox() {
		if s.TargetQuotas, err = quotasAbove(ctx, p.Target, root, s.Detail); err != nil {
			return s, err
		}
		s.meta, err = p.Source.Meta(ctx, root)
		s.ActiveScript = s.meta.ActiveScript
	}
	return s, at(p.Source, err)
}

// checkUnlisted fails with ErrCopyChanged if the target has mail in a folder that the Index has missed. XFER would delete it,
// because the source lacks it (Cyrus: imapd.c, xfer_finalsync).
func (p *Pair) checkUnlisted(ctx context.Context, root mbox.Name) error {
	user, ok := owner(root)
	if !ok || p.Index == nil || !p.Index.used(server(p.Target)) {
		return nil
	}
	copies, err := p.Target.FoldersAsXfer(ctx, user)
	if err != nil {
		return at(p.Target, err)
	}
	for _, f := range copies {
		if f.LastUID > 0 && p.sourceHad[f.UniqueID] == "" {
			p.Index = nil
			return fmt.Errorf("%w: only %s has %s", ErrCopyChanged, server(p.Target), f.Name)
		}
	}
	return nil
}

func summarize(folders []cyrusadmin.Folder) Summary {
	s := Summary{UniqueID: folders[0].UniqueID, Folders: len(folders)}
	for _, f := range folders {
		s.Annotations += len(f.Annotations())
		if s.UIDs += uint64(f.LastUID); !slices.Contains(s.Partitions, f.Partition) {
			s.Partitions = append(s.Partitions, f.Partition)
		}
	}
	return s
}

// AtSource reports whether the source has the root. If an XFER of the user is running, it waits for its end.
func (p *Pair) AtSource(ctx context.Context, root mbox.Name) (bool, error) {
	_, err := p.Source.Folder(ctx, root)
	if errors.Is(err, cyrusadmin.ErrNoMailbox) {
		return false, nil
	}
	return err == nil, at(p.Source, err)
}

// Movable returns an error for a user whom XFER cannot move.
func Movable(root mbox.Name) error {
	switch _, local := root.Split(); {
	case !root.IsInbox():
	case strings.Contains(string(local), "@"): // Cyrus: imapd.c, cmd_xfer, looks for another user, and 3.6.1 then crashes
		return fmt.Errorf("XFER cannot move %s, because it takes the @ for the start of a virtual domain: rename the user first", root)
	case strings.ContainsAny(string(root), "*%"):
		return fmt.Errorf("XFER cannot move %s, because it takes the name for a pattern: rename the user first", root)
	}
	return nil
}

// Xfer makes the source hand a user over to the target, which to names as the map does. It succeeds only if the source
// no longer has the inbox; the caller still confirms the result in the map. A refusal is an *imapclient.StatusError with
// Cyrus's reason. After any other error the XFER may be running on: see AtSource.
func (p *Pair) Xfer(ctx context.Context, root mbox.Name, to mbox.Server) error {
	if !root.IsInbox() { // Cyrus before 3.6.3 crashes, and a mailbox named like a partition would move the whole partition
		return fmt.Errorf("%s is no inbox: shared mailboxes are not moved by XFER", root)
	}
	if err := Movable(root); err != nil {
		return err
	}
	if err := p.Source.Xfer(ctx, root, mbox.At(to, p.Partition)); err != nil {
		return at(p.Source, err)
	}
	still, err := p.AtSource(ctx, root)
	if still {
		return at(p.Source, ErrNotMoved)
	}
	return err
}

// Finish completes a switch: it carries the seen state of the users in the ACLs and of moreReaders, and restores the active
// script and folder annotations. Then it compares the target with the snapshot, and describes what is missing there.
// Newer changes are no difference.
func (p *Pair) Finish(ctx context.Context, root mbox.Name, before Snapshot, moreReaders []mbox.UserID) (differences []string, err error) {
	folders, err := p.Target.FoldersAmong(ctx, root, slices.Collect(maps.Keys(byName(before.Detail))))
	if err == nil && (before.Detail == nil || len(folders) == 0 || len(compareFolders(before, folders)) > 0) { // one may have been renamed
		folders, err = p.Target.Folders(ctx, root)
	}
	if err != nil {
		return nil, at(p.Target, err)
	}
	if len(folders) == 0 || folders[0].UniqueID != before.UniqueID {
		return []string{fmt.Sprintf("%s is missing", root)}, nil
	}
	readers, _ := Readers(folders)
	if _, err := p.CarrySeen(ctx, folders, append(readers, moreReaders...)); err != nil {
		return nil, err
	}
	differences = compareFolders(before, folders)
	for _, reader := range slices.Compact(slices.Sorted(slices.Values(p.Target.SeenSkipped))) {
		differences = append(differences, fmt.Sprintf("what %s has read there is missing: %v", reader, cyrusadmin.ErrTooLong))
	}
	for _, want := range before.quotas {
		got, err := p.Target.QuotaLimits(ctx, want.Root)
		if err != nil {
			return nil, at(p.Target, err)
		}
		if got != want {
			differences = append(differences, fmt.Sprintf("the quota of %s differs: it was%s", want.Root, want.Limits))
		}
	}
	if user, ok := owner(root); ok {
		lost, err := p.finishUser(ctx, user, before, folders)
		return append(differences, lost...), err
	}
	return differences, nil
}

func (p *Pair) finishUser(ctx context.Context, user mbox.UserID, before Snapshot, folders []cyrusadmin.Folder) (differences []string, err error) {
	// XFER has taken along what the user has seen in mailboxes that stay at the source. See keepSeen.
	own := byUniqueID(folders)
	if _, err := carrySeen(ctx, p.Target, p.Source, []mbox.UserID{user}, func(id string) bool { return own[id].Name == "" }); err != nil {
		return nil, err
	}
	for _, f := range before.Detail {
		lost, err := p.restoreAnnotations(ctx, f, own[f.UniqueID])
		if err != nil {
			return nil, err
		}
		differences = append(differences, lost...)
	}
	if err := relinkScripts(ctx, p.Target, folders); err != nil {
		return nil, err
	}
	got, err := p.Target.Meta(ctx, folders[0].Name)
	if err != nil {
		return nil, at(p.Target, err)
	}
	if name := before.ActiveScript; name != "" && got.ActiveScript == "" {
		if !slices.Contains(got.Scripts, name) {
			differences = append(differences, fmt.Sprintf("the active script %q is missing", name))
		} else if err := p.Target.ActivateScript(ctx, user, name); err != nil {
			return nil, at(p.Target, fmt.Errorf("activating the script %q: %w", name, err))
		}
	}
	for _, name := range before.meta.Scripts {
		if !slices.Contains(got.Scripts, name) && name != before.ActiveScript {
			differences = append(differences, fmt.Sprintf("the script %q is missing", name))
		}
	}
	slices.Sort(got.Subscriptions)
	for _, name := range before.meta.Subscriptions {
		if _, ok := slices.BinarySearch(got.Subscriptions, name); !ok {
			differences = append(differences, fmt.Sprintf("the subscription to %s is missing", name))
		}
	}
	return differences, nil
}

// restoreAnnotations sets the annotations that a folder had before and lacks now. An XFER from Cyrus 3.6.1 to 3.12 deletes
// all of them, and with them the special uses.
func (p *Pair) restoreAnnotations(ctx context.Context, before, now cyrusadmin.Folder) (differences []string, err error) {
	have := now.Annotations()
	for _, a := range before.Annotations() {
		if now.Name == "" || slices.ContainsFunc(have, func(b cyrusadmin.Annotation) bool { return a.Entry == b.Entry && a.UserID == b.UserID }) {
			continue
		}
		err := p.Target.Annotate(ctx, now.Name, a)
		if _, refused := errors.AsType[*imapclient.StatusError](err); refused {
			differences = append(differences, fmt.Sprintf("%s lacks the annotation %s", now.Name, a.Entry))
		} else if err != nil {
			return nil, at(p.Target, err)
		}
	}
	return differences, nil
}

// compareFolders allows higher UIDs and mod-sequences than the snapshot has, and nothing lower.
func compareFolders(before Snapshot, folders []cyrusadmin.Folder) (differences []string) {
	report := func(format string, args ...any) { differences = append(differences, fmt.Sprintf(format, args...)) }
	if now := summarize(folders); before.Detail == nil && now.Folders < before.Folders {
		report("%d of %d folders are missing", before.Folders-now.Folders, before.Folders)
	} else if before.Detail == nil && now.UIDs < before.UIDs {
		report("up to %d messages are missing", before.UIDs-now.UIDs)
	} else if before.Detail == nil && now.Annotations < before.Annotations {
		report("%d folder annotations, such as special uses, are missing", before.Annotations-now.Annotations)
	}
	arrived := byUniqueID(folders)
	for _, want := range before.Detail {
		switch got, ok := arrived[want.UniqueID]; {
		case !ok:
			report("%s is missing", want.Name)
		case got.UIDValidity != want.UIDValidity:
			report("%s has UIDVALIDITY %d instead of %d", want.Name, got.UIDValidity, want.UIDValidity)
		case got.LastUID < want.LastUID:
			report("%s lacks the messages with UIDs %d to %d", want.Name, got.LastUID+1, want.LastUID)
		case got.ModSeq < want.ModSeq:
			report("%s lacks the changes after mod-sequence %d", want.Name, got.ModSeq)
		case got.ModSeq > want.ModSeq:
		case !got.SameMessages(want):
			report("%s has other messages or flags", want.Name)
		case got.ACL != want.ACL:
			report("%s has another ACL", want.Name)
		}
	}
	return differences
}

// CopyBack copies those of the named folders that the source lacks from the target to the source, and deletes nothing.
// A source that dies at the end of an XFER has already dropped some folders. Until it has them again, another XFER or Copy
// would delete them at the target too.
func (p *Pair) CopyBack(ctx context.Context, root mbox.Name, names []mbox.Name) error {
	folders, err := p.sourceFolders(ctx, root)
	if err != nil {
		return err
	}
	copies, err := p.Target.Folders(ctx, root)
	if err != nil {
		return at(p.Target, err)
	}
	back := &Pair{Source: p.Target, Target: p.Source, TempDir: p.TempDir, staged: map[stagedFile]bool{}}
	have, copied := byUniqueID(folders), byName(copies)
	for _, name := range slices.Sorted(slices.Values(names)) {
		f, ok := copied[name]
		old, exists := have[f.UniqueID]
		if !ok || exists && old.ModSeq > 1 { // 1 marks an interrupted copy
			continue
		}
		if !exists {
			old = cyrusadmin.Folder{Name: name, Partition: folders[0].Partition}
		}
		if err := back.copyFolder(ctx, f, old); err != nil {
			return fmt.Errorf("copying %s back: %w", name, err)
		}
	}
	return back.unstage(ctx)
}
