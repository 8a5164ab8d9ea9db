package provision

import (
	"context"
	"fmt"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
)

// DeleteRequest names a user or a mailbox to delete, with the mailboxes below it.
type DeleteRequest struct {
	Name      string `json:"name"`
	Shared    bool   `json:"shared,omitempty"`    // the name is not a user's
	Permanent bool   `json:"permanent,omitempty"` // also if the deletion cannot be undone
	SameUser  bool   `json:"same_user,omitempty"` // only the inbox is replaced: the name keeps its rights
	// Apply carries out the plan with this Fingerprint. Otherwise only the plan is returned.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

func (s *Service) delete(ctx context.Context, req DeleteRequest) (ChangeReport, error) {
	d, err := s.latest(ctx)
	if err != nil {
		return ChangeReport{}, err
	}
	root, err := d.find(req.Name, req.Shared)
	if err != nil {
		return ChangeReport{}, err
	}
	admin.Describe(ctx, string(root.Name))

	t, err := s.open(ctx, d, root)
	if err != nil {
		return ChangeReport{}, err
	}
	defer t.client.Close()
	r := &t.report
	quota, err := t.client.Storage(ctx, root.Name)
	if err != nil {
		return ChangeReport{}, backendError(r.Server, "reading the quota", err)
	}
	ids, err := t.checkIDs(ctx)
	if err != nil {
		return ChangeReport{}, err
	}
	freed, err := s.planRelease(ctx, d, r, req.SameUser)
	if err != nil {
		return ChangeReport{}, err
	}

	var untested error
	cyrusadmin.Track(ctx, func(ctx context.Context) { // separately, so that a plan does not wait for the replica
		r.Undoable, untested = s.delaysDeletion(ctx, r.Server, t.folders[0].Partition)
	})
	if r.Undoable || untested != nil {
		if err := t.checkDeletedNames(ctx, d); err != nil {
			return ChangeReport{}, err
		}
	}
	r.Fingerprint = t.fingerprint()
	if !req.Apply {
		r.Notes = slices.Concat(t.undoNotes(d, untested), d.deleteNotes(*r, quota), s.releaseNotes(ctx, freed))
		return *r, nil
	}
	if !r.Undoable && !req.Permanent {
		return ChangeReport{}, outcome.Refuse("nothing was deleted: add --permanent to accept that this cannot be undone")
	}

	// The audit record is the only place that keeps the quota and the rights.
	details := []string{"on " + string(r.Server), admin.Count(len(r.Folders), "folder"), FormatKiB(r.SizeKiB), "quota " + FormatKiB(quota.Limit)}
	admin.Describe(ctx, string(root.Name), append(details, auditRemoved(r.Grants)...)...)
	err = s.apply(ctx, t, req.Fingerprint, req.SameUser, "deleting", func(ctx context.Context) error {
		return cyrussync.DeleteInUse(ctx, t.client, t.folders, ids)
	})
	if err == nil {
		r.Notes = append(r.Notes, s.finishRelease(ctx, freed)...)
	}
	r.Undoable = slices.ContainsFunc(names.Deleted(s.host.State(), d.ns, root.Name), func(c names.Copy) bool {
		return c.Original == root.Name && c.Index > d.Index()
	})
	return *r, err
}

// checkIDs refuses mailboxes that share their files with others.
func (t *target) checkIDs(ctx context.Context) (cyrussync.IDCheck, error) {
	ids, err := cyrussync.CheckIDs(ctx, t.client, t.folders)
	if err != nil {
		return ids, backendError(t.report.Server, "checking the unique IDs", err)
	}
	for _, f := range t.folders {
		if ids.IsShared(f.UniqueID) {
			return ids, outcome.Refuse("%s have the same unique ID, so deleting one destroys all: see docs/runbooks/recovery.md#duplicate-unique-ids", some(ids.Sharers(f.UniqueID)))
		}
	}
	return ids, nil
}

// checkDeletedNames refuses mailboxes whose names a delayed deletion would make too long for their backend.
func (t *target) checkDeletedNames(ctx context.Context, d directory) error {
	v, err := t.client.Version(ctx)
	if err != nil {
		return backendError(t.report.Server, "reading the version", err)
	}
	for _, f := range t.folders {
		if excess := cyrusadmin.DeletedLen(t.client.Namespace(), f.Name) - v.MaxNameLen(); excess > 0 {
			return outcome.Refuse("Cyrus %s could neither restore nor purge a deleted folder with so long a name; first shorten it by %s or more: %s NEW-NAME",
				v, admin.Count(excess, "byte"), d.suggest("mailbox rename", f.Name))
		}
	}
	return nil
}

func (t *target) undoNotes(d directory, untested error) []string {
	r := t.report
	switch {
	case untested != nil:
		return []string{fmt.Sprintf("Assume that this CANNOT be undone: testing delete_mode on %s failed (%v). It needs --permanent.", r.Server, untested)}
	case !r.Undoable:
		return []string{fmt.Sprintf("This CANNOT be undone: %s has delete_mode: immediate, or another deletedprefix than this node. It needs --permanent.", r.Server)}
	}

	undo := "until cyr_expire removes the copy: " + d.suggest("mailbox undelete", r.Name)
	switch { // Cyrus: mailbox.c, mailbox_rename_copy
	case !t.client.HasConversations():
		return []string{"This can be undone " + undo}
	case !t.client.HasSieveFolders():
		return []string{fmt.Sprintf("Undoing this needs conversations: off on %s, and is possible %s", r.Server, undo)}
	}
	return []string{"This can be undone " + undo, "If it has the storage layout of Cyrus 3.4 or earlier, that needs conversations: off on the backend."}
}

func (d directory) deleteNotes(r ChangeReport, quota cyrusadmin.Storage) (notes []string) {
	if !r.Name.IsInbox() {
		return nil
	}
	if r.Undoable { // Cyrus: user.c, user_deletedata, is not delayed
		lost := "subscriptions"
		if quota.Own {
			lost = fmt.Sprintf("quota (%s), subscriptions", FormatKiB(quota.Limit))
		}
		notes = append(notes, fmt.Sprintf("Even then, expect to lose the %s, server annotations and all Sieve scripts.", lost))
	}
	user, _ := d.ns.Owner(r.Name)
	return append(notes, fmt.Sprintf("The account is not deleted: disable %s first, or a login may create an empty inbox.", user))
}
