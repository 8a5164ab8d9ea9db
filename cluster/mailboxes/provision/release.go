package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"murder/cluster/backends"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

const reuseHelp = "docs/guides/mailboxes.md#use-a-name-again"

// release takes from a user name what Cyrus would pass on to its next user. Cyrus's own rename and deletion cover only
// the user's folders and files, on one backend (user.c, user_renamedata and user_deletedata).
type release struct {
	user   mbox.UserID
	heir   mbox.UserID // who gets it after a rename; without one it is removed
	grants []Grant
	inUse  bool // the next user has the inbox already, so private data may be theirs, and stays

	keepBinding bool // the token binding is the next user's already
	keepFiles   bool // the caller removes the seen state and the subscriptions
}

// checkRelease refuses a change after which a name would keep rights.
func (s *Service) checkRelease(ctx context.Context, d directory, r release) error {
	reached := make(map[mbox.Server]bool)
	for _, g := range r.grants {
		e, _ := d.Get(g.Mailbox)
		err := d.checkSettled(e)
		if server := e.Location.Server(); err == nil && !reached[server] {
			reached[server], err = true, s.checkLogin(ctx, server)
		}
		if err != nil {
			return outcome.Refuse("the rights of %s on %s cannot be changed now: %v", r.user, g.Mailbox, err)
		}
	}
	return nil
}

func (s *Service) checkLogin(ctx context.Context, server mbox.Server) error {
	c, err := s.dial(ctx, server)
	if err == nil {
		c.Close()
	}
	return err
}

// release visits every backend in service, and Cyrus replicates the changes. The error is about rights. Failures with
// anything else are only notes, so that one backend's outage does not block the whole site.
func (s *Service) release(ctx context.Context, r release) (notes []string, err error) {
	v, err := s.admin.Latest(ctx)
	if err != nil {
		return nil, err
	}
	d := directory{v, s.admin.Namespace()}
	if !r.inUse {
		if _, taken := d.Get(d.ns.Inbox(r.user)); taken {
			return nil, fmt.Errorf("%s has an inbox again", r.user)
		}
	}
	if !r.inUse && !r.keepBinding {
		if err := s.unbind(ctx, d, r.user); err != nil {
			return nil, err
		}
	}
	if err := s.checkSetup(d); err != nil && len(r.grants) > 0 {
		return nil, err
	} else if err != nil {
		return []string{fmt.Sprintf("The backends may keep private data of the name %s: %v.", r.user, err)}, nil
	}

	history := lineage.Read(d.View, 0)
	servers := slices.DeleteFunc(s.cfg.Backends.Names(backends.InUse), d.Standby)
	rights, private := make([]error, len(servers)), make([]error, len(servers))
	var all sync.WaitGroup
	for i, server := range servers {
		part := d.partOn(server, r, history)
		all.Go(func() { rights[i], private[i] = s.releaseOn(ctx, server, part) })
	}
	all.Wait()

	for i, err := range private {
		if err != nil {
			notes = append(notes, fmt.Sprintf("%s may keep annotations, subscriptions or seen state of the name %s (%v): see %s.",
				servers[i], r.user, err, reuseHelp))
		}
	}
	var unsettled []error
	for _, g := range r.grants {
		if e, exists := d.Get(g.Mailbox); exists {
			unsettled = append(unsettled, d.checkSettled(e))
		}
	}
	return notes, errors.Join(slices.Concat(rights, unsettled)...)
}

func (s *Service) unbind(ctx context.Context, d directory, user mbox.UserID) error {
	if !d.Bound(string(user)) {
		return nil
	}
	if err := s.host.Propose(ctx, fsm.PutCredentials{Rows: []fsm.Credential{{User: string(user), State: fsm.CredentialCleared}}}); err != nil {
		return fmt.Errorf("removing the token binding of %s: %w", user, err)
	}
	return nil
}

// partOn returns one backend's part of a release.
func (d directory) partOn(server mbox.Server, r release, history lineage.History) localRelease {
	here := func(name mbox.Name) bool {
		e, _ := d.Get(name)
		return e.Location.Server() == server
	}

	part := localRelease{release: r}
	part.unexplained = lineage.NeverHeld(d.View, d.ns.Inbox(r.user), server) == lineage.Unknown
	renamed, _ := history.Departures(d.View, d.ns.Inbox(r.user))
	if heir := d.ns.Inbox(r.heir); r.heir != "" {
		earlier, _ := history.Departures(d.View, heir)
		part.heirIsAlias = !here(heir) && slices.ContainsFunc(earlier, func(name mbox.Name) bool { return name.IsInbox() && here(name) })
		renamed = append(renamed, heir)
	}

	part.grants = slices.DeleteFunc(slices.Clone(r.grants), func(g Grant) bool { return !here(g.Mailbox) })
	for _, inbox := range renamed {
		if user, _ := d.ns.Owner(inbox); inbox.IsInbox() && here(inbox) && !slices.Contains(part.renamed, user) {
			part.renamed = append(part.renamed, user)
		}
	}
	return part
}

func (s *Service) releaseOn(ctx context.Context, server mbox.Server, part localRelease) (rights, private error) {
	if part.inUse && len(part.grants) == 0 {
		return nil, nil
	}
	c, err := s.dial(ctx, server)
	if err != nil && len(part.grants) > 0 {
		return err, err
	}
	if err != nil {
		return nil, err
	}
	defer c.Close()

	part.client = c
	if part.inUse {
		return part.moveRights(ctx), nil
	}
	return part.moveRights(ctx), part.movePrivate(ctx)
}

// releaseOf returns the release of an inbox's name. to is the inbox's new name, or empty for a deletion.
func (d directory) releaseOf(inbox, to mbox.Name) (r release) {
	r.user, _ = d.ns.Owner(inbox)
	r.heir, _ = d.ns.Owner(to)
	r.grants = slices.DeleteFunc(d.grantsOf(r.user)[r.user], func(g Grant) bool {
		return g.Denied && r.heir == "" // or a deletion and an undelete would give the user more rights
	})
	return r
}

// planRelease prepares for the name that a rename or deletion frees, and describes that in its report. It returns nil
// if no user's name is freed.
func (s *Service) planRelease(ctx context.Context, d directory, report *ChangeReport, sameUser bool) (*release, error) {
	if !report.Name.IsInbox() || sameUser || d.OwnerInDoubt(report.Name) { // then the rights may be another person's
		return nil, nil
	}
	r := new(d.releaseOf(report.Name, report.To))
	if string(r.user) == s.admin.Authname() { // its inbox was a mistake, and the name stays in use
		return nil, nil
	}

	report.Grants = r.grants
	return r, s.checkRelease(ctx, d, *r)
}

// releaseNotes are for the plan.
func (s *Service) releaseNotes(ctx context.Context, r *release) (notes []string) {
	switch {
	case r == nil:
		return nil
	case len(r.grants) == 0:
	case r.heir != "":
		notes = append(notes, fmt.Sprintf("%s gets the rights of %s on %s.", r.heir, r.user, some(describeGrants(r.grants))))
	default:
		notes = append(notes, fmt.Sprintf("%s loses the rights on %s, and an undelete does not restore them.",
			r.user, listGrants(r.grants)))
	}

	if revoke := s.appPasswords(ctx, appPasswordQuery{User: r.user}).revoke; revoke != "" {
		notes = append(notes, fmt.Sprintf("The name %s keeps its app passwords. Revoke them %s", r.user, revoke))
	}
	return notes
}

// finishRelease follows a change that has succeeded, so it only returns notes.
func (s *Service) finishRelease(ctx context.Context, r *release) []string {
	if r == nil {
		return nil
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	notes, err := s.release(ctx, *r)
	if err != nil {
		notes = append(notes, fmt.Sprintf("The name %s may keep its rights on other mailboxes (%.500v): see %s.", r.user, err, reuseHelp))
	}
	return notes
}
