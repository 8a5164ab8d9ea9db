package provision

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const partialHelp = "docs/guides/mailboxes.md#if-a-change-stops-halfway"

// ChangeReport is the plan of a rename or a deletion, or its result.
type ChangeReport struct {
	Name        mbox.Name   `json:"name"`
	To          mbox.Name   `json:"to,omitempty"`
	Server      mbox.Server `json:"server"`
	Folders     []mbox.Name `json:"folders"` // the mailbox and those below it
	SizeKiB     int64       `json:"size_kib"`
	Grants      []Grant     `json:"grants,omitempty"` // the user's rights elsewhere, which are renamed or removed
	Undoable    bool        `json:"undoable"`
	Notes       []string    `json:"notes,omitempty"`
	Fingerprint string      `json:"fingerprint"`
	Applied     bool        `json:"applied"`
}

// target is a mailbox and those below it, as both the map and their backend have them. The root comes first.
type target struct {
	client  *cyrusadmin.Client
	entries []mbox.Entry
	folders []cyrusadmin.Folder
	report  ChangeReport
}

// open reads a tree from its backend. The caller must close the target's client.
func (s *Service) open(ctx context.Context, d directory, root mbox.Entry) (*target, error) {
	entries, err := d.tree(root)
	if err != nil {
		return nil, err
	}
	c, err := s.dial(ctx, root.Location.Server())
	if err != nil {
		return nil, err
	}

	t := &target{client: c, entries: entries, report: ChangeReport{Name: root.Name, Server: root.Location.Server()}}
	if err := t.read(ctx, d); err != nil {
		c.Close()
		return nil, err
	}
	return t, nil
}

func (t *target) read(ctx context.Context, d directory) (err error) {
	r, mapped := &t.report, d.subtree(t.report.Name)
	if r.Name.IsInbox() { // Cyrus also takes along the user's folders that the map lacks
		t.folders, err = t.client.Folders(ctx, r.Name)
	} else {
		t.folders, err = t.client.States(ctx, mapped)
	}
	if err == nil {
		r.SizeKiB, err = usedKiB(ctx, t.client, mapped)
	}
	if err != nil {
		return backendError(r.Server, "reading "+string(r.Name), err)
	}

	t.folders = slices.DeleteFunc(t.folders, func(f cyrusadmin.Folder) bool { return d.ns.IsDeleted(f.Name) })
	slices.SortFunc(t.folders, func(a, b cyrusadmin.Folder) int { return mbox.OrderDB.Compare(a.Name, b.Name) })
	for _, f := range t.folders {
		r.Folders = append(r.Folders, f.Name)
	}
	for _, name := range mapped {
		if _, found := slices.BinarySearchFunc(r.Folders, name, mbox.OrderDB.Compare); found {
			continue
		}
		presence, err := t.client.Lookup(ctx, name)
		if err != nil {
			return backendError(r.Server, "looking up "+string(name), err)
		}
		if presence != cyrusadmin.Placeholder || name == r.Name { // see correctMap
			return outcome.Refuse("%s is in the map, but %s cannot open it: see murderctl doctor", name, r.Server)
		}
	}
	return nil
}

// fingerprint identifies the plan. It has the unique IDs, so it does not fit a later mailbox of the same name. New mail
// does not change it.
func (t *target) fingerprint() string {
	digest := sha256.New()
	fmt.Fprintf(digest, "%q %q %t\n", t.report.Server, t.report.To, t.report.Undoable)
	for _, f := range t.folders {
		fmt.Fprintf(digest, "%q %q\n", f.Name, f.UniqueID)
	}
	for _, grant := range describeGrants(t.report.Grants) {
		fmt.Fprintf(digest, "%q\n", grant)
	}
	return fmt.Sprintf("%x", digest.Sum(nil))
}

// apply runs a change if the plan is the one that was shown, and then makes the map agree with the backend.
func (s *Service) apply(ctx context.Context, t *target, shown string, sameUser bool, doing string, change func(context.Context) error) error {
	r := &t.report
	if shown != r.Fingerprint {
		return outcome.Refuse("%s has changed since the plan was made: review the new plan", r.Name)
	}
	d, err := s.latest(ctx)
	if err != nil {
		return err
	}
	if _, err := d.tree(t.entries[0]); err != nil { // a move may have begun while the backend was read
		return err
	}

	if _, used := d.Reuse(r.To); used {
		err = s.exempt(ctx, r.To)
	}
	if sameUser && r.Name.IsInbox() { // beforehand, because a login can create the next inbox at once
		err = cmp.Or(err, s.exempt(ctx, r.Name))
	}
	if err != nil {
		return err
	}

	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	err = change(ctx)
	if err := s.correctTree(ctx, t); err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("The map could not be checked afterwards (%v): run murderctl doctor.", err))
	}
	if err == nil {
		r.Applied = true
		return nil
	}

	if left := (directory{s.host.State(), d.ns}).subtree(r.Name); len(left) > 0 && len(left) < len(t.entries) {
		return &admin.Error{Code: http.StatusBadGateway, Hint: "see " + partialHelp,
			Message: fmt.Sprintf("%s %s on %s stopped halfway (%.300s); unchanged so far: %s", doing, r.Name, r.Server, err, some(left))}
	}
	return changeError(r.Server, doing, r.Name, err)
}

// correctTree corrects a target's old and new names. It logs in again, because a failed rename can crash Cyrus 3.12's imapd.
func (s *Service) correctTree(ctx context.Context, t *target) error {
	c, err := s.dial(ctx, t.report.Server)
	if err != nil {
		return err
	}
	defer c.Close()
	d, err := s.latest(ctx)
	if err != nil {
		return err
	}

	entries := slices.Clone(t.entries)
	if r := t.report; r.To != "" {
		mbox.Subtree(d, r.To, func(e mbox.Entry) bool {
			_, planned := slices.BinarySearchFunc(r.Folders, r.Name+e.Name[len(r.To):], mbox.OrderDB.Compare)
			if !planned && e.Location.Server() == r.Server {
				entries = append(entries, e)
			}
			return true
		})
	}
	return s.correctMap(ctx, c, entries)
}

// correctMap repairs what Cyrus leaves wrong in the records of mailboxes that it was asked to delete or rename. From 3.6 on it
// does not report a permanent deletion (imapd.c, cmd_delete), and it does not restore the old record after a rename that
// fails (mboxlist.c, mboxlist_renamemailbox). That function also activates a level of the hierarchy that is no mailbox.
func (s *Service) correctMap(ctx context.Context, c *cyrusadmin.Client, before []mbox.Entry) error {
	d, err := s.latest(ctx) // before the backend is read, so that a later change fails the writes' conditions
	if err != nil {
		return err
	}

	by := mbox.Session{ID: "provision/" + s.host.ID, Identity: admin.CallerOf(ctx).Name, Peer: s.host.ID}
	var writes []mbox.Write
	for _, old := range before {
		presence, err := c.Lookup(ctx, old.Name)
		if err != nil {
			return err
		}
		switch now, mapped := d.Get(old.Name); {
		case presence == cyrusadmin.Present && !mapped:
			writes = append(writes, mbox.Write{Kind: mbox.Activate, Name: old.Name, Location: old.Location, ACL: old.ACL, IfIndex: mbox.IfAbsent, By: by})
		case presence != cyrusadmin.Present && now.State == mbox.Active && now.Location.Server() == old.Location.Server():
			writes = append(writes, mbox.Write{Kind: mbox.Remove, Name: old.Name, IfIndex: now.Index, By: by})
		}
	}

	for batch := range slices.Chunk(writes, 100) {
		if _, err := s.host.Write(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}
