package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// localRelease is a release on one backend. Each step removes something only after the heir has got it.
type localRelease struct {
	release
	client  *cyrusadmin.Client
	renamed []mbox.UserID // this backend's users who once had the name

	unexplained bool // the history is too short to show all of those
	heirIsAlias bool // the heir's name may lead to another user's files here
}

// moveRights continues after a failure, and returns the first.
func (r localRelease) moveRights(ctx context.Context) (first error) {
	for _, g := range r.grants {
		var err error
		if r.heir != "" {
			err = r.client.SetRights(ctx, g.Mailbox, g.identifier(r.heir), "+"+g.Rights)
		}
		if err == nil {
			err = r.client.SetRights(ctx, g.Mailbox, g.identifier(r.user), "")
		}
		if err != nil && first == nil {
			first = fmt.Errorf("changing the ACL of %s: %w", g.Mailbox, err)
		}
	}
	return first
}

// movePrivate covers what only the user can read.
func (r localRelease) movePrivate(ctx context.Context) error {
	inboxes, err := r.client.States(ctx, []mbox.Name{r.client.Namespace().Inbox(r.user)})
	if err != nil {
		return err
	}
	if len(inboxes) > 0 {
		return errors.New("it has an inbox of that name")
	}

	var seen []cyrusadmin.Seen
	var opened []string
	err = r.client.SeenBy(ctx, append([]mbox.UserID{r.user}, r.renamed...), func(user mbox.UserID, s cyrusadmin.Seen) {
		opened = append(opened, s.UniqueID)
		if user == r.user && s.UIDs != "" {
			seen = append(seen, s)
		}
	})
	if err != nil {
		return err
	}
	return cmp.Or(r.moveServerAnnotations(ctx), r.moveFiles(ctx, seen), r.moveFolderAnnotations(ctx, opened))
}

func (r localRelease) moveServerAnnotations(ctx context.Context) error {
	list, err := r.client.ServerAnnotationsOf(ctx, r.user)
	if err != nil || len(list) == 0 {
		return err
	}
	if !r.client.HasServerNotes() {
		return errors.New("removing a server annotation needs Cyrus 3.6 or later")
	}
	return r.moveAnnotations(ctx, "", list)
}

// moveFolderAnnotations looks at the mailboxes that name the user in their ACL, and at those with the unique IDs opened.
func (r localRelease) moveFolderAnnotations(ctx context.Context, opened []string) error {
	version, err := r.client.Version(ctx)
	if err != nil {
		return err
	}
	// Cyrus 3.6 fails an assertion, because it locks no namespace for a shared mailbox (mailbox.c, mailbox_open_advanced).
	annotatesShared := !version.OlderSeries(cyrusadmin.Version{3, 10})
	isUsers := func(a cyrusadmin.Annotation) bool { return a.UserID == string(r.user) }

	var granted []mbox.Name
	for _, g := range r.grants {
		granted = append(granted, g.Mailbox)
	}
	folders, err := r.client.States(ctx, granted)
	if err == nil && len(opened) > 0 {
		var more []cyrusadmin.Folder
		more, err = r.client.FoldersByID(ctx, slices.Compact(slices.Sorted(slices.Values(opened))))
		folders = append(folders, more...)
	}

	for _, f := range folders {
		if annotatesShared || !isShared(fsm.MoveRoot(f.Name)) {
			err = cmp.Or(err, r.moveAnnotations(ctx, f.Name, f.Annotations()))
		} else if slices.ContainsFunc(f.Annotations(), isUsers) {
			err = cmp.Or(err, fmt.Errorf("changing the annotations of %s needs Cyrus 3.10 or later", f.Name))
		}
	}
	return err
}

func (r localRelease) moveAnnotations(ctx context.Context, name mbox.Name, list []cyrusadmin.Annotation) (first error) {
	for _, a := range list {
		if a.UserID != string(r.user) {
			continue
		}

		var err error
		if r.heir != "" {
			err = r.client.Annotate(ctx, name, cyrusadmin.Annotation{Entry: a.Entry, UserID: string(r.heir), Value: a.Value})
		}
		if err == nil {
			err = r.client.Annotate(ctx, name, cyrusadmin.Annotation{Entry: a.Entry, UserID: a.UserID})
		}
		first = cmp.Or(first, err)
	}
	return first
}

// moveFiles empties the name's seen state and subscriptions, unless they are a renamed user's own: see SharesFiles.
// In the storage layout of 3.4, Cyrus copies the subscriptions, and leaves the originals (imapd.c, cmd_rename).
func (r localRelease) moveFiles(ctx context.Context, seen []cyrusadmin.Seen) error {
	subscriptions, err := r.client.Subscriptions(ctx, r.user)
	if err != nil || r.keepFiles || len(subscriptions)+len(seen) == 0 {
		return err
	}
	for _, user := range r.renamed {
		if shared, err := r.client.SharesFiles(ctx, r.user, user); err != nil || shared {
			return err
		}
	}

	if err := r.copySeen(ctx, seen); err != nil {
		return err
	}
	if len(r.renamed) == 0 && (r.unexplained || len(subscriptions) > 0) { // subscriptions belong with an inbox
		return errors.New("the map's history cannot rule out that a renamed user still needs the seen state")
	}

	for _, name := range subscriptions {
		err = cmp.Or(err, r.client.Subscribe(ctx, r.user, name, false))
	}
	for _, s := range seen { // no command removes a state
		err = cmp.Or(err, r.setSeen(ctx, r.user, cyrusadmin.Seen{UniqueID: s.UniqueID, LastChange: s.LastChange}))
	}
	return err
}

// copySeen gives the heir those states that it lacks.
func (r localRelease) copySeen(ctx context.Context, seen []cyrusadmin.Seen) error {
	if r.heir == "" || len(seen) == 0 {
		return nil
	}
	if r.heirIsAlias {
		return fmt.Errorf("the seen state of %s there is still that of a renamed user", r.heir)
	}

	has := make(map[string]bool)
	err := r.client.SeenBy(ctx, []mbox.UserID{r.heir}, func(_ mbox.UserID, s cyrusadmin.Seen) { has[s.UniqueID] = s.UIDs != "" })
	for _, s := range seen {
		if err == nil && !has[s.UniqueID] {
			err = r.setSeen(ctx, r.heir, s)
		}
	}
	return err
}

// setSeen dates a state so that it wins over copies on other servers.
func (r localRelease) setSeen(ctx context.Context, user mbox.UserID, s cyrusadmin.Seen) error {
	s.LastChange = max(s.LastChange+1, uint64(time.Now().Unix()))
	return r.client.SetSeen(ctx, user, s)
}
