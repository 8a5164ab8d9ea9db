package provision

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const anyone = "anyone"

// shareLevels are the rights of each level (RFC 4314 section 2.1; n is from RFC 5257).
var shareLevels = map[string]string{"post": "p", "read": "lrs", "write": "lrswipten", "admin": "lrswipkxtean"}

// ShareRequest sets or removes an entry in the ACLs of a mailbox and its subfolders.
type ShareRequest struct {
	Name         string `json:"name"`
	Shared       bool   `json:"shared,omitempty"` // the name is not a user's
	Who          string `json:"who"`              // a user, group:NAME or anyone
	Level        string `json:"level,omitempty"`  // to share: read, write, admin or post
	NoSubfolders bool   `json:"no_subfolders,omitempty"`
	// Apply carries out the plan with this Fingerprint. Otherwise only the plan is returned.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

// ShareReport is the plan of a ShareRequest, or its result.
type ShareReport struct {
	Name        mbox.Name      `json:"name"`
	Who         string         `json:"who"`
	Folders     []SharedFolder `json:"folders"`
	Notes       []string       `json:"notes,omitempty"`
	Fingerprint string         `json:"fingerprint"`
	Applied     bool           `json:"applied"`
	// Disconnected are the users who had a folder open on which they have lost rights.
	Disconnected []string `json:"disconnected,omitempty"`
	// Unchecked is set if a frontend may still have such a session.
	Unchecked bool `json:"unchecked,omitempty"`
}

// SharedFolder has the rights of an entry before and after the change.
type SharedFolder struct {
	Name   mbox.Name `json:"name"`
	Before string    `json:"before"`
	After  string    `json:"after"`
}

func (s *Service) share(ctx context.Context, req ShareRequest) (ShareReport, error) {
	if shareLevels[req.Level] == "" {
		return ShareReport{}, outcome.Refuse("%.40q is not a level: write read, write, admin or post", req.Level)
	}
	return s.setRights(ctx, req)
}

func (s *Service) unshare(ctx context.Context, req ShareRequest) (ShareReport, error) {
	req.Level = ""
	return s.setRights(ctx, req)
}

// setRights removes the entry if the request has no level.
func (s *Service) setRights(ctx context.Context, req ShareRequest) (ShareReport, error) {
	d, err := s.latest(ctx)
	if err != nil {
		return ShareReport{}, err
	}
	root, err := d.find(req.Name, req.Shared)
	if err != nil {
		return ShareReport{}, err
	}
	byServer, err := d.toShare(root.Name, req)
	if err != nil {
		return ShareReport{}, err
	}

	clients := make(map[mbox.Name]*cyrusadmin.Client)
	var t target // spans backends, as a tree of shared mailboxes can
	for _, server := range slices.Sorted(maps.Keys(byServer)) {
		c, err := s.dial(ctx, server)
		if err != nil {
			return ShareReport{}, err
		}
		defer c.Close()
		folders, err := c.States(ctx, byServer[server])
		if err != nil {
			return ShareReport{}, backendError(server, "reading "+string(root.Name), err)
		}
		for _, f := range folders {
			clients[f.Name], t.folders = c, append(t.folders, f)
		}
	}
	if clients[root.Name] == nil {
		return ShareReport{}, outcome.Refuse("%s is in the map, but %s cannot open it: see murderctl doctor", root.Name, root.Location.Server())
	}

	r, err := d.planShare(root.Name, t.folders, req)
	r.Fingerprint = t.fingerprint() // without the present rights, so that an interrupted plan can be applied again
	if err != nil || !req.Apply {
		return r, err
	}
	admin.Describe(ctx, string(r.Name), "for "+r.Who, "rights "+cmp.Or(req.Level, "none"), "previously "+cmp.Or(r.Folders[0].Before, "none"),
		admin.Count(len(r.Folders), "folder"))
	if req.Fingerprint != r.Fingerprint {
		return ShareReport{}, outcome.Refuse("%s has changed since the plan was made: review the new plan", r.Name)
	}

	// Entries that are right already are set too: after an interruption, the map or the replica may still lack them.
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	for _, f := range r.Folders {
		if err := clients[f.Name].SetRights(ctx, f.Name, r.Who, f.After); err != nil {
			e, _ := d.Get(f.Name)
			advice := "repeat the command to finish"
			if strings.Contains(r.Who, "group:") && f.After != "" { // Cyrus: auth_unix.c, mycanonifyid
				advice = "check that the backend knows the group, and repeat the command"
			}
			err = backendError(e.Location.Server(), "changing the rights on "+string(f.Name), err)
			return ShareReport{}, &admin.Error{Code: http.StatusBadGateway, Message: err.Error(), Hint: advice}
		}
	}
	r.Applied = true
	s.closeFolders(ctx, d, &r)
	return r, nil
}

// closeFolders disconnects the sessions that may have lost rights on their selected folder. Cyrus reads the rights only at
// SELECT (index.c, index_open_mailbox). A removed entry always counts, because an interrupted run may have removed it.
func (s *Service) closeFolders(ctx context.Context, d directory, r *ShareReport) {
	reduced := make(map[mbox.Name]bool)
	for _, f := range r.Folders {
		if f.After == "" || mbox.ParseRights(f.Before)&^mbox.ParseRights(f.After) != 0 {
			reduced[f.Name] = true
		}
	}
	user := r.Who
	if user == anyone || strings.HasPrefix(user, "group:") {
		user = ""
	}

	owner, _ := d.ns.Owner(r.Name)
	affected := func(session admin.Session) bool {
		return session.User != string(owner) && slices.ContainsFunc([]bool{false, true}, func(utf8 bool) bool {
			name, err := d.ns.View(mbox.UserID(session.User), session.Admin, utf8).Internal(mbox.Extern(session.Mailbox))
			return err == nil && reduced[name]
		})
	}
	if len(reduced) == 0 {
		return
	}

	var complete bool
	r.Disconnected, complete = s.cfg.KickAll(ctx, user, affected, "the rights on the selected mailbox have changed")
	r.Unchecked = !complete
}

// toShare returns the folders of a request. Below its root, rights are given only on mail, but removed from calendars and
// the like too, which inherit them when they are created (Cyrus: mboxlist.c, mboxlist_create_acl).
func (d directory) toShare(root mbox.Name, req ShareRequest) (byServer map[mbox.Server][]mbox.Name, err error) {
	byServer = make(map[mbox.Server][]mbox.Name)
	mbox.Subtree(d, root, func(e mbox.Entry) bool {
		if e.Name == root || !req.NoSubfolders && (req.Level == "" || d.ns.IsMail(e.Name)) {
			server := e.Location.Server()
			byServer[server], err = append(byServer[server], e.Name), d.checkSettled(e)
		}
		return err == nil
	})
	return byServer, err
}

func (d directory) planShare(root mbox.Name, folders []cyrusadmin.Folder, req ShareRequest) (ShareReport, error) {
	slices.SortFunc(folders, func(a, b cyrusadmin.Folder) int { return mbox.OrderDB.Compare(a.Name, b.Name) })
	who, err := d.grantee(root, folders, req)
	if err != nil {
		return ShareReport{}, err
	}

	r, level := ShareReport{Name: root, Who: who}, mbox.ParseRights(shareLevels[req.Level])
	for _, f := range folders {
		before, after := f.ACL.Entry(who), level
		if who == anyone && level != 0 { // or mail to the folder would bounce from now on
			after |= before & mbox.Post
		}
		r.Folders = append(r.Folders, SharedFolder{f.Name, before.String(), after.String()})
	}

	owner, _ := d.ns.Owner(root)
	r.Notes = otherEntries(folders, who, owner, level)
	switch {
	case level == 0 && !hasEntry(folders, who):
		r.Notes = append(r.Notes, fmt.Sprintf("%s has no entry to remove. For the present ones, see %s", who, d.suggest("mailbox show", root)))
	case level == 0 && who == anyone && folders[0].ACL.Entry(who).Has(mbox.Post):
		r.Notes = append(r.Notes, fmt.Sprintf("Mail will no longer be delivered to this folder. To keep that: %s anyone post", d.suggest("mailbox share", root)))
	case level.Has(mbox.Read) && who == anyone:
		r.Notes = append(r.Notes, "Every user can then read this mail.")
	}
	return r, nil
}

func hasEntry(folders []cyrusadmin.Folder, who string) bool {
	return slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return f.ACL.Entry(who) != 0 })
}

// grantee returns the identifier of a request's entry. Cyrus accepts any user name, and so a mistyped one.
func (d directory) grantee(root mbox.Name, folders []cyrusadmin.Folder, req ShareRequest) (string, error) {
	who := strings.TrimSpace(req.Who)
	if group, ok := strings.CutPrefix(who, "group:"); ok && group != "" && len(group) <= mbox.MaxNameLen && !strings.ContainsFunc(group, unicode.IsControl) {
		return who, nil
	}
	user, err := d.ns.Canonical(who)
	if err != nil || user[0] == '-' { // that would be a negative entry
		return "", outcome.Refuse("%.200q is not a user, group:NAME or anyone", who)
	}

	owner, _ := d.ns.Owner(root)
	_, exists := d.Get(d.ns.Inbox(user))
	domain, _ := root.Split()
	ownDomain, _ := d.ns.Inbox(user).Split()
	switch {
	case user == owner:
		return "", outcome.Refuse("%s owns %s: the owner's rights stay as they are", user, root)
	case user == anyone, req.Level == "" && hasEntry(folders, string(user)):
	case !exists:
		return "", outcome.Refuse("there is no user %s with an inbox: check the spelling, or create the user first. For a group, write group:%[1]s", user)
	case req.Level != "" && domain != ownDomain && !d.ns.CrossDomains:
		return "", outcome.Refuse("%s could not see %s, which is in another domain: namespace.crossdomains is off", user, root)
	}
	return string(user), nil
}

// otherEntries describes the entries through which who may have more than a level, or less. Only a backend knows the
// members of a group.
func otherEntries(folders []cyrusadmin.Folder, who string, owner mbox.UserID, level mbox.Rights) (notes []string) {
	isUser := func(id string) bool { return id != anyone && !strings.HasPrefix(id, "group:") }
	found := make(map[string][]mbox.Name)
	for _, f := range folders {
		for entry, letters := range f.ACL.Entries {
			id, negative := strings.CutPrefix(entry, "-")
			rights, subject := mbox.ParseRights(letters), who
			switch {
			case entry == who, id == string(owner), id != who && isUser(id) && isUser(who):
				continue
			case who == anyone || isUser(id):
				subject = id
			case id != anyone && id != who:
				subject += ", if in " + id + ","
			}

			if text := subject + " is denied rights by the entry " + entry; negative && rights&level != 0 {
				found[text] = append(found[text], f.Name)
			} else if text := subject + " keeps access through the entry " + entry; !negative && rights&^(level|mbox.Post) != 0 {
				found[text] = append(found[text], f.Name)
			}
		}
	}

	for _, text := range slices.Sorted(maps.Keys(found)) {
		notes = append(notes, text+" on "+some(found[text])+".")
	}
	return notes
}
