package provision

import (
	"context"
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/internal/mbox"
	"murder/internal/userlist"
)

const sameUserAdvice = "If they are all meant for this person, mailbox create keeps them with --same-user."

// renamedTo returns the inbox that a free name's last user has got instead, or "".
func (d directory) renamedTo(inbox mbox.Name) mbox.Name {
	if _, freed := d.Tombstone(inbox); !freed || !inbox.IsInbox() {
		return ""
	}
	if next, _ := lineage.RenamedTo(d.View, inbox); next.IsInbox() && next != inbox {
		return next
	}
	return ""
}

// formerHome returns the backend on which a name may still lead to a renamed user's files: see SharesFiles in cyrusadmin.
// A new inbox there ends that.
func (d directory) formerHome(inbox mbox.Name) mbox.Server {
	e, _ := d.Get(d.renamedTo(inbox))
	return e.Location.Server()
}

// changesHands reports whether a checked request gives a user name to another person. ReuseName says nothing
// about names that the map does not remember.
func (d directory) changesHands(m CreateRequest) bool {
	name := mbox.Name(m.Name)
	if !name.IsInbox() || m.SameUser {
		return false
	}
	t, freed := d.Tombstone(name)
	_, used := d.Reuse(name) // remembered for much longer than a tombstone
	// An operator removes the record of a lost inbox in order to create it again.
	lost := strings.HasPrefix(t.Session, mbox.RepairSession)
	return used && !lost || m.ReuseName && (freed || d.hasDeletedCopy(name)) || d.renamedTo(name) != ""
}

// returns reports whether a rename gives an inbox back the name that it last had.
func (d directory) returns(from, to mbox.Name) bool {
	deleted, _ := names.AsCopy(d.ns, from)
	return deleted.Original == to || lineage.CameFrom(d.View, from, to) == lineage.Yes
}

// planReuse checks that the names which change hands can be cleared. Their last users may have been renamed or deleted
// at a backend, or during an outage. Other names keep their rights, which may have been granted in advance.
func (s *Service) planReuse(ctx context.Context, d directory, list ...CreateRequest) (releases []release, notes []string, _ error) {
	var users []mbox.UserID
	var requests []CreateRequest
	for _, m := range list {
		if user, _ := d.ns.Owner(mbox.Name(m.Name)); mbox.Name(m.Name).IsInbox() && !m.SameUser {
			users, requests = append(users, user), append(requests, m)
		}
	}
	grants := d.grantsOf(users...)

	var problems userlist.Problems
	for i, m := range requests {
		r := release{user: users[i], grants: grants[users[i]]}
		if d.changesHands(m) {
			more, err := s.checkReuse(ctx, d, r, m)
			problems.Add(m.Line, err)
			releases, notes = append(releases, r), append(notes, more...)
		} else if len(r.grants) > 0 {
			notes = append(notes, fmt.Sprintf("The name %s already has rights on %s: check that they are meant for this person.",
				r.user, some(describeGrants(r.grants))))
		}
	}
	return releases, notes, refuseList(problems)
}

func (s *Service) checkReuse(ctx context.Context, d directory, r release, m CreateRequest) (notes []string, _ error) {
	if rights := listGrants(r.grants); rights != "" {
		if !m.ReuseName {
			return nil, outcome.Refuse("an earlier user had the name %s, which still has rights on %s: "+
				"to remove them, add --reuse-name\n%s", r.user, rights, sameUserAdvice)
		}
		notes = append(notes, fmt.Sprintf("The name %s loses its earlier rights on %s.", r.user, rights))
	}

	switch apps := s.appPasswords(ctx, appPasswordQuery{User: r.user, Forget: true}); {
	case apps.revoke != "":
		return nil, outcome.Refuse("the app passwords of the earlier %s would open the new user's mail; first revoke them %s\n%s",
			r.user, apps.revoke, sameUserAdvice)
	case apps.outage != "":
		return nil, outcome.Refuse("the app passwords of the earlier %s cannot be checked (%s): try again when the database responds",
			r.user, apps.outage)
	case len(apps.unchecked) > 0:
		notes = append(notes, fmt.Sprintf("Check on %s that the name has no old app passwords: %s",
			some(apps.unchecked), admin.Suggest("user app-password list", r.user)))
	}

	if home := d.formerHome(mbox.Name(m.Name)); home != "" && string(home) != m.Backend {
		notes = append(notes, fmt.Sprintf("Until cyr_expire forgets the rename, the new %s and the earlier one may share "+
			"their seen state of shared mailboxes on %s.", r.user, home))
	}
	return notes, s.checkRelease(ctx, d, r)
}

// clearForReuse carries out the result of planReuse.
func (s *Service) clearForReuse(ctx context.Context, releases []release) (notes []string, _ error) {
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	for _, r := range releases {
		more, err := s.release(ctx, r)
		if err != nil {
			return nil, outcome.Refuse("the name %s cannot be cleared for its new user: %.500v", r.user, err)
		}
		notes = append(notes, more...)
	}
	return notes, nil
}

// lockNotes explains why a lock stays with a name: only the operator knows that the old password no longer works.
func (d directory) lockNotes(name mbox.Name) []string {
	user, _ := d.ns.Owner(name)
	if _, locked := d.UserLock(string(user)); !locked || !name.IsInbox() {
		return nil
	}
	return []string{fmt.Sprintf("The name %s is locked, so logins are refused. Once the account has a new password: %s",
		user, admin.Suggest("user unlock", user))}
}
