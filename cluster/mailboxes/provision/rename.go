package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/internal/brake"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// RenameRequest names a user or a mailbox, and its new name.
type RenameRequest struct {
	Name      string `json:"name"`
	To        string `json:"to"`
	Shared    bool   `json:"shared,omitempty"`     // the name is not a user's
	ReuseName bool   `json:"reuse_name,omitempty"` // even if a deleted user with the new name could be restored
	SameUser  bool   `json:"same_user,omitempty"`  // only the inbox is replaced: the name keeps its rights
	// Apply carries out the plan with this Fingerprint. Otherwise only the plan is returned.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

func (s *Service) rename(ctx context.Context, req RenameRequest) (ChangeReport, error) {
	d, err := s.latest(ctx)
	if err != nil {
		return ChangeReport{}, err
	}
	root, err := d.find(req.Name, req.Shared)
	if err != nil {
		return ChangeReport{}, err
	}
	to, err := d.newName(req.To, isShared(root.Name))
	if err == nil && root.Name.IsInbox() {
		err = cmp.Or(d.checkOneReading(req.To, to), d.checkReachable(to))
	}
	if err != nil {
		return ChangeReport{}, err
	}
	admin.Describe(ctx, string(root.Name), "to "+string(to))
	if authname := s.admin.Authname(); to == d.ns.Inbox(mbox.UserID(authname)) {
		return ChangeReport{}, errAdminInbox(authname)
	}
	if err := d.checkRename(root, to); err != nil {
		return ChangeReport{}, err
	}
	if err := d.checkFree(to, req.ReuseName); err != nil && !d.undoesPartialRename(root, to) {
		return ChangeReport{}, err
	}
	if err := s.checkAbsent(ctx, to); err != nil {
		return ChangeReport{}, err
	}

	t, err := s.open(ctx, d, root)
	if err != nil {
		return ChangeReport{}, err
	}
	defer t.client.Close()
	t.report.To, t.report.Undoable = to, true
	return s.renameTarget(ctx, d, t, req)
}

// renameTarget clears the new name before the rename, and the old one afterwards.
func (s *Service) renameTarget(ctx context.Context, d directory, t *target, req RenameRequest) (ChangeReport, error) {
	r := &t.report
	reused, reuseNotes, err := s.planReuse(ctx, d,
		CreateRequest{Name: string(r.To), Backend: string(r.Server), ReuseName: req.ReuseName, SameUser: d.returns(r.Name, r.To)})
	if err != nil {
		return ChangeReport{}, err
	}
	freed, err := s.planRelease(ctx, d, r, req.SameUser)
	if err != nil {
		return ChangeReport{}, err
	}

	r.Fingerprint = t.fingerprint()
	if !req.Apply {
		r.Notes = slices.Concat(d.renameNotes(r.Name, r.To), reuseNotes, d.lockNotes(r.To), s.releaseNotes(ctx, freed))
		return *r, nil
	}

	if len(reused) > 0 && req.Fingerprint == r.Fingerprint { // apply refuses another plan
		admin.Describe(ctx, string(r.Name), append([]string{"to " + string(r.To)}, auditRemoved(reused[0].grants)...)...)
		if r.Notes, err = s.clearForReuse(ctx, reused); err != nil {
			return ChangeReport{}, err
		}
	}
	err = s.apply(ctx, t, req.Fingerprint, req.SameUser, "renaming", func(ctx context.Context) error { return t.rename(ctx, d) })
	if err != nil && r.Name.IsInbox() && strings.Contains(err.Error(), "not supported") {
		err = outcome.Refuse("%v; set allowusermoves: yes in its imapd.conf", err)
	}
	if err == nil {
		r.Notes = append(r.Notes, s.finishRelease(ctx, freed)...)
	}
	return *r, err
}

// rename also moves the quotas to the new names. Cyrus does that only for a user (imapd.c, cmd_rename).
func (t *target) rename(ctx context.Context, d directory) error {
	from, to := t.report.Name, t.report.To
	if from.IsInbox() {
		return t.renameUser(ctx)
	}

	var quotas []cyrusadmin.Quota
	for _, f := range t.folders {
		q, err := t.client.QuotaLimits(ctx, f.Name)
		if err == nil {
			err = removeUnusedQuota(ctx, d, t.client, to+f.Name[len(from):])
		}
		if err != nil {
			return err
		}
		if q.Root != "" {
			q.Root = to + f.Name[len(from):]
			quotas = append(quotas, q)
		}
	}
	if err := t.client.Rename(ctx, from, to); err != nil {
		return err
	}

	for _, q := range quotas {
		if err := t.client.SetQuotaLimits(ctx, q); err != nil {
			t.report.Notes = append(t.report.Notes, fmt.Sprintf("%s has lost its quota (%s): %v", q.Root, strings.TrimSpace(q.Limits), err))
		}
		old := from + q.Root[len(to):]
		if err := t.client.RemoveQuota(ctx, old); err != nil {
			t.report.Notes = append(t.report.Notes, fmt.Sprintf("The name %s keeps its quota: %v", old, err))
		}
	}
	return nil
}

// undoesPartialRename reports whether a user returns to the folders that their last rename has left behind.
func (d directory) undoesPartialRename(root mbox.Entry, to mbox.Name) bool {
	sameUser := lineage.CameFrom(d.View, root.Name, to) == lineage.Yes
	left, err := d.tree(mbox.Entry{Name: to, Location: root.Location})
	return sameUser && err == nil && len(left) > 0
}

// checkRename refuses what Cyrus would do only in part, or what would give mail to another user.
func (d directory) checkRename(root mbox.Entry, to mbox.Name) error {
	from := root.Name
	owner, _ := d.ns.Owner(from)
	newOwner, _ := d.ns.Owner(to)
	_, locked := d.UserLock(string(owner))
	_, staysLocked := d.UserLock(string(newOwner))
	switch {
	case from.IsInbox() != to.IsInbox() || !from.IsInbox() && owner != newOwner:
		return outcome.Refuse("%s cannot become %s: a user stays a user, and a folder stays with its owner", from, to)
	case to.Below(from) || from.Below(to):
		return outcome.Refuse("%s cannot become %s, because one is inside the other", from, to)
	case from.IsInbox() && brake.Engaged(d.View, root.Location.Server()): // MUPDATE would refuse the new name in mid-rename
		return outcome.Refuse("%s takes no new user names while many of its mailboxes are missing: see murderctl doctor", root.Location.Server())
	case locked && !staysLocked:
		return outcome.Refuse("%s is locked: first lock the new name too, with %s --force", owner, admin.Suggest("user lock", string(newOwner)))
	}

	for _, name := range d.subtree(from) {
		renamed := to + name[len(from):]
		if e, exists := d.Get(renamed); exists {
			return outcome.Refuse("%s already exists on %s", renamed, e.Location.Server())
		}
	}
	parent, err := d.parentServer(to)
	if err == nil && parent != "" && parent != root.Location.Server() {
		return outcome.Refuse("%v: first move %s there with murderctl move mailbox", errApart(to, parent), from)
	}
	return err
}

func (d directory) renameNotes(from, to mbox.Name) []string {
	if !from.IsInbox() {
		return []string{"Sieve scripts and aliases that name it are not changed, and users may have to subscribe again."}
	}
	old, _ := d.ns.Owner(from)
	next, _ := d.ns.Owner(to)
	notes := []string{
		fmt.Sprintf("The account is not renamed: change %s to %s in your directory or users file.", old, next),
		fmt.Sprintf("Mail to %s will be refused, unless your MTA has an alias for it.", old),
	}
	if len(names.Deleted(d.View, d.ns, from)) > 0 {
		notes = append(notes, "Deleted folders keep the old name: restoring one will need murderctl mailbox undelete --to.")
	}
	return notes
}
