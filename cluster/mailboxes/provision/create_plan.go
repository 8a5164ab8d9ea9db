package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/placement"
	"murder/internal/userlist"
)

// CreateList asks where mailboxes would be created.
type CreateList struct {
	Mailboxes    []CreateRequest `json:"mailboxes"`
	SkipExisting bool            `json:"skip_existing,omitempty"`

	planned bool // an internal name comes from a plan, and has no other reading
}

// CreatePlan has a request for each mailbox, with its internal name and its backend, in the order in which to send them.
type CreatePlan struct {
	Mailboxes []CreateRequest `json:"mailboxes"`
	Notes     []string        `json:"notes,omitempty"`
	// Synchronous are those of their backends whose replicas must be waited for.
	Synchronous []mbox.Server `json:"synchronous,omitempty"`
}

// previewCreate checks every entry, and changes nothing.
func (s *Service) previewCreate(ctx context.Context, list CreateList) (CreatePlan, error) {
	d, err := s.latest(ctx)
	if err != nil {
		return CreatePlan{}, err
	}
	plan, err := s.planCreate(ctx, d, list)
	if err != nil {
		return CreatePlan{}, err
	}

	for _, m := range plan.Mailboxes {
		if server := mbox.Server(m.Backend); d.SyncMode(server) != fsm.SyncOff && !slices.Contains(plan.Synchronous, server) {
			plan.Synchronous = append(plan.Synchronous, server)
		}
	}
	_, notes, err := s.planReuse(ctx, d, plan.Mailboxes...)
	plan.Notes = append(plan.Notes, notes...)
	return plan, err
}

// planCreate checks the names, and chooses their backends.
func (s *Service) planCreate(ctx context.Context, d directory, list CreateList) (CreatePlan, error) {
	plan, err := d.checkList(list, s.admin.Named(), s.admin.Authname())
	if err != nil {
		return CreatePlan{}, err
	}

	var users []mbox.UserID
	for _, m := range plan.Mailboxes {
		if user, personal := d.ns.Owner(mbox.Name(m.Name)); personal && m.Backend == "" {
			users = append(users, user)
		}
	}
	var settings placement.Snapshot
	var accounts map[mbox.UserID]Account
	if slices.ContainsFunc(plan.Mailboxes, func(m CreateRequest) bool { return m.Backend == "" }) {
		settings, accounts, err = s.readPlacement(ctx, d, users)
		if err != nil {
			return CreatePlan{}, err
		}
	}

	p := s.newPlacer(ctx, d, settings)
	if err := p.placeAll(plan.Mailboxes, accounts); err != nil {
		return CreatePlan{}, err
	}
	plan.Notes = append(plan.Notes, p.notes...)
	withApps := slices.DeleteFunc(slices.Clone(users), func(user mbox.UserID) bool { return !accounts[user].HasAppPasswords })
	if len(withApps) > 0 {
		plan.Notes = append(plan.Notes, fmt.Sprintf("There are app passwords for %s already. Check that they are not an earlier "+
			"user's, in your database or on a frontend: murderctl user app-password list", some(withApps)))
	}
	unknown := slices.DeleteFunc(users, func(user mbox.UserID) bool { return !accounts[user].Unknown })
	if len(unknown) > 0 {
		plan.Notes = append(plan.Notes, fmt.Sprintf("No account yet for %s. If you have just added it, check it with murderctl user status. "+
			"Otherwise add it to your directory, or use murderctl user add.", some(unknown)))
	}
	return plan, nil
}

// checkList returns the entries with their internal names, parents first.
func (d directory) checkList(list CreateList, known []mbox.Server, authname string) (plan CreatePlan, err error) {
	if n := len(list.Mailboxes); n == 0 || n > userlist.MaxRows {
		return plan, outcome.Refuse("the list has %d names: want 1 to %d", n, userlist.MaxRows)
	}

	var problems userlist.Problems
	var skipped []mbox.Name
	listed := make(map[mbox.Name]bool)
	for _, m := range list.Mailboxes {
		name, err := d.newName(m.Name, m.Shared)
		if exact := list.planned && m.Name == string(name); err == nil && !m.Shared && !exact {
			err = d.checkOneReading(m.Name, name)
		}
		switch _, exists := d.Get(name); {
		case err != nil:
		case listed[name]:
			err = fmt.Errorf("%s is listed twice", name)
		case exists && list.SkipExisting:
			skipped = append(skipped, name)
		case name == d.ns.Inbox(mbox.UserID(authname)):
			err = errAdminInbox(authname)
		default:
			m, err = d.checkNew(m, name, known)
			plan.Mailboxes = append(plan.Mailboxes, m)
		}
		listed[name] = true
		problems.Add(m.Line, err)
	}

	if err := refuseList(problems); err != nil {
		return plan, err
	}

	d.addParents(&plan, listed)
	if len(skipped) > 0 {
		plan.Notes = append(plan.Notes, fmt.Sprintf("Skipped %s: %s.", admin.Count(len(skipped), "existing name"), some(skipped)))
	}
	slices.SortStableFunc(plan.Mailboxes, func(a, b CreateRequest) int { return depth(a.Name) - depth(b.Name) })
	return plan, nil
}

// addParents adds the missingParents that are not listed.
func (d directory) addParents(plan *CreatePlan, listed map[mbox.Name]bool) {
	var added []mbox.Name
	for _, m := range plan.Mailboxes {
		for _, parent := range d.missingParents(mbox.Name(m.Name)) {
			if !listed[parent] {
				listed[parent], added = true, append(added, parent)
				plan.Mailboxes = append(plan.Mailboxes, CreateRequest{Name: string(parent), Shared: true, Backend: m.Backend, Line: m.Line})
			}
		}
	}

	if len(added) > 0 {
		plan.Notes = append(plan.Notes, fmt.Sprintf("Missing parents are created too: %s.", some(added)))
	}
}

func depth(name string) int {
	_, local := mbox.Name(name).Split()
	return strings.Count(string(local), ".")
}

// checkNew completes a request. Its backend stays empty if the placement rules decide.
func (d directory) checkNew(m CreateRequest, name mbox.Name, known []mbox.Server) (CreateRequest, error) {
	if _, err := ParseLimit(m.Quota); m.Quota != "" && err != nil {
		return m, err
	}
	parent, err := d.parentServer(name)
	if err := cmp.Or(err, d.checkReachable(name), d.checkFree(name, m.ReuseName || m.SameUser)); err != nil {
		return m, err
	}

	chosen, isKnown := names.Backend(d.View, known, m.Backend)
	switch {
	case m.Backend != "" && !isKnown:
		return m, fmt.Errorf("there is no backend %.80q: see murderctl backend list", m.Backend)
	case chosen != "" && parent != "" && chosen != parent:
		return m, errApart(name, parent)
	}
	m.Name, m.Shared, m.Backend = string(name), isShared(name), string(cmp.Or(parent, chosen))
	return m, nil
}

func errAdminInbox(authname string) error {
	return outcome.Refuse("%s is the backends' administrator, who must not have an inbox", authname)
}

func errApart(name mbox.Name, parent mbox.Server) error {
	return outcome.Refuse("%s must be on %s, with the mailbox above it", name, parent)
}

// placeAll gives every request a backend that responds.
func (p *placer) placeAll(requests []CreateRequest, accounts map[mbox.UserID]Account) error {
	var problems userlist.Problems
	trees := make(map[mbox.Name]mbox.Server) // a new hierarchy stays together
	for i, m := range requests {
		name, server := mbox.Name(m.Name), mbox.Server(m.Backend)
		top := topOf(name)
		parent, err := p.parentServer(name)
		switch {
		case parent != "":
		case trees[top] != "" && server != "" && server != trees[top]:
			err = errApart(name, trees[top])
		case trees[top] != "":
			server = trees[top]
		case server == "":
			user, _ := p.ns.Owner(name)
			server, err = p.place(name, accounts[user].Home)
		case p.closed(server) != "":
			err = fmt.Errorf("%s %s, and accepts no new mailboxes", server, p.closed(server))
		}
		if err == nil {
			err = p.reach(server).err
		}

		problems.Add(m.Line, err)
		requests[i].Backend, trees[top] = string(server), server
		p.added[server]++
	}
	return refuseList(problems)
}

// topOf returns the inbox or the top-level shared mailbox that a name belongs to.
func topOf(name mbox.Name) mbox.Name {
	if parent, ok := name.Parent(); ok && !name.IsInbox() {
		return topOf(parent)
	}
	return name
}

func refuseList(problems userlist.Problems) error {
	if err := problems.Err(); err != nil {
		return outcome.Refuse("%v", err)
	}
	return nil
}

// some names the first few items of a list.
func some[S ~string](list []S) string {
	const shown = 3
	var words []string
	for _, item := range list[:min(len(list), shown)] {
		words = append(words, string(item))
	}
	if len(list) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(words, ", "), len(list)-shown)
	}
	return strings.Join(words, ", ")
}
