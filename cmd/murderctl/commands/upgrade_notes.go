package commands

import (
	"context"
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// maxListed keeps the plan readable on a site with many newsgroups.
const maxListed = 200

// notes returns what the operator of an earlier release must know before the first restart.
func (u *upgrade) notes(ctx context.Context, s admin.Status) []string {
	if max(s.Version, s.VersionPossible) >= fsm.Version8 {
		return nil
	}

	// Only each node knows its own configuration.
	notes := []string{`first run the new "murderd config check --ask" on each frontend and coordinator: ` +
		"it names the keys that you must set, and the backends whose certificates would be refused",
		"if the coordinators lack move.authname, set it: reusing a user name and a MOVE between backends can need it",
		"before you finalize, run murderctl doctor: it names the scripts, MTAs and load balancers that need node.trusted_accounts",
		`pairs with the mode off get prefer when you finalize: to keep one off, run "murderctl backend replica sync BACKEND off" on an upgraded coordinator`}
	switch public, err := u.publicMailboxes(ctx); {
	case err != nil:
		notes = append(notes, fmt.Sprintf("the shared mailboxes that every user can read could not be listed: %v", err))
	case len(public) > 0:
		if len(public) > maxListed {
			public = append(public[:maxListed], "and "+admin.Number(len(public)-maxListed)+" more")
		}
		notes = append(notes, `every user can read these shared mailboxes; to close one, run "murderctl mailbox unshare NAME anyone" on an upgraded coordinator: `+strings.Join(public, ", "))
	}
	return notes
}

// publicMailboxes lists the shared mailboxes that have Cyrus's default ACL, which releases up to 0.6.0 left in place.
func (u *upgrade) publicMailboxes(ctx context.Context) (names []string, _ error) {
	for q := (admin.MailboxQuery{Limit: 10_000}); ; {
		call, cancel := context.WithTimeout(ctx, u.ctl.timeout)
		page, err := admin.ListMailboxes.WithQuery(q.Values()).Do(call, u.client)
		cancel()
		if err != nil {
			return nil, err
		}

		for _, m := range page.Mailboxes {
			_, personal := mbox.Name(m.Name).User()
			if !personal && mbox.ACL(m.ACL) == mbox.CyrusDefaultACL && !(mbox.Namespace{}).IsDeleted(mbox.Name(m.Name)) {
				names = append(names, m.Name)
			}
		}
		if page.Next == "" {
			return names, nil
		}

		q.After = page.Next
		if _, personal := mbox.Name(page.Next).User(); personal { // skip the domain's users, who have nearly all of the map
			_, local := mbox.Name(page.Next).Split()
			q.After = strings.TrimSuffix(page.Next, string(local)) + "user.\xff"
		}
	}
}
