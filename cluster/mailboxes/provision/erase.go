package provision

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const eraseHelp = "docs/guides/cyrus.md#erase-a-user"

// alwaysRemains is what no command reaches.
var alwaysRemains = []string{
	"mail in other users' and shared folders, in exports, and in your own snapshots",
	"the names of the user and the folders: in Cyrus's tombstones and empty databases, the map's history and backups, and the audit log",
	"addresses and Message-IDs: in logs, Cyrus's record of deliveries, and the records of murderctl trace",
	"files under a name that another user has now, such as seen state, if they can be that user's",
	"the account, and its aliases",
}

// EraseRequest names a user whose mail is to be destroyed everywhere.
type EraseRequest struct {
	Name string `json:"name"`
	ID   string `json:"id,omitempty"` // chooses among the users who have had the name
	// Apply carries out the plan with this Fingerprint. Otherwise only the plan is returned.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

// EraseReport is the plan of an erasure, or its result.
type EraseReport struct {
	Name        mbox.Name                   `json:"name"`
	ID          string                      `json:"id"`
	Names       []mbox.Name                 `json:"names"` // that this user has had
	Folders     map[mbox.Server][]mbox.Name `json:"folders"`
	Backups     []string                    `json:"backups,omitempty"` // the nodes whose repositories have the user
	Notes       []string                    `json:"notes,omitempty"`
	Remains     []string                    `json:"remains"`           // what the command does not erase
	Pending     []string                    `json:"pending,omitempty"` // why it must be repeated
	Error       string                      `json:"error,omitempty"`   // is set if anything is pending after an Apply
	Fingerprint string                      `json:"fingerprint"`
}

// Saved is a name under which a node's repository has a user.
type Saved struct {
	Node     string    `json:"node"`
	Identity string    `json:"identity"`
	Name     mbox.Name `json:"name"`
	Last     time.Time `json:"last"`
}

// Backups reaches all repositories of mail backups. Failures are sentences that name the node.
type Backups interface {
	// FindUser returns the names of the user with an identity or, without one, of all who have had a name.
	// The newest come first.
	FindUser(ctx context.Context, name mbox.Name, identity string) (found []Saved, failures []string)
	EraseUser(ctx context.Context, name mbox.Name, identity string) (remains, failures []string)
}

// erasure is one request in progress. Each step derives what is left to do from the servers, so it can be repeated.
type erasure struct {
	*Service
	person
	d       directory
	inbox   mbox.Name // as requested
	inUse   bool      // the person has that inbox now
	holders []*holder
	report  EraseReport
}

func (e *erasure) pend(format string, args ...any) {
	e.report.Pending = append(e.report.Pending, fmt.Sprintf(format, args...))
}

func (s *Service) erase(ctx context.Context, req EraseRequest) (_ EraseReport, err error) {
	e := &erasure{Service: s}
	defer e.close()
	if e.d, err = s.latest(ctx); err != nil {
		return e.report, err
	}
	if e.d.ClusterVersion() < fsm.Version8 {
		return e.report, outcome.Refuse("erasing needs cluster version %d: finish the upgrade with murderctl cluster finalize", fsm.Version8)
	}
	if e.inbox, err = e.d.findUser(req.Name); err != nil {
		return e.report, err
	}

	e.connect(ctx)
	if err := e.identify(ctx, req.ID); err != nil {
		return e.report, err
	}
	admin.Describe(ctx, string(e.inbox), "id "+e.Identity)
	admin.OnlyPlans(ctx, !req.Apply)
	if err := e.plan(ctx); err != nil {
		return e.report, err
	}

	switch {
	case !req.Apply:
		return e.report, nil
	case req.Fingerprint != e.report.Fingerprint:
		return e.report, outcome.Refuse("%s has changed since the plan was made: review the new plan", e.inbox)
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	err = e.apply(ctx)
	return e.report, err
}

// findUser returns the inbox that a typed name means. The map need not have it.
func (d directory) findUser(typed string) (mbox.Name, error) {
	name, err := names.Resolve(d.ns, typed, func(name mbox.Name) bool {
		_, exists := d.Get(name)
		return name.IsInbox() && (exists || len(names.Deleted(d.View, d.ns, name)) > 0)
	})
	if name != "" || err != nil {
		return name, err
	}

	for _, name := range names.Spellings(d.ns, typed, true) {
		if name.IsInbox() && name.Validate() == nil && !strings.ContainsAny(string(name), "*%") {
			return name, nil
		}
	}
	return "", outcome.Refuse("%.200q is not a user's name", typed)
}

// identify decides whom the request means. If in doubt, it asks for an ID.
func (e *erasure) identify(ctx context.Context, chosen string) error {
	var last person
	_ = json.Unmarshal([]byte(e.d.Setting(recordKey(settingErased, e.inbox))), &last) // it is empty, or from remember
	present, err := e.presentUser(ctx)
	if err != nil {
		return err
	}

	unfinished := len(last.Held) > 0
	switch e.Identity = cmp.Or(chosen, present, last.Identity); {
	case chosen == "" && unfinished && e.Identity != last.Identity:
		return outcome.Refuse("%s has a new user since an erasure that is unfinished: add --id %s to finish that, or --id %s to erase the new user",
			e.inbox, last.Identity, present)
	case present != "" && e.Identity == present, unfinished && e.Identity == last.Identity:
	default:
		if e.Identity, err = e.formerUser(ctx, chosen, last.Identity); err != nil {
			return err
		}
	}

	e.Held, e.inUse = map[mbox.Name]lineage.Moment{}, e.Identity == present
	if e.inUse {
		e.note(e.inbox, timeOnly(e.host.Now()))
	}
	e.visit(func(h *holder) (err error) {
		h.folders, err = h.client.FoldersByID(ctx, []string{e.uniqueID()})
		return err
	})
	for _, h := range e.holders {
		for _, f := range h.folders {
			record, mapped := e.d.Get(f.Name)
			c, isDeleted := names.AsCopy(e.d.ns, f.Name)
			switch {
			case f.Identity() != e.Identity:
			case isDeleted && c.Original.IsInbox() && !e.d.isProtected(f):
				e.note(c.Original, lineage.Moment{Index: cmp.Or(record.Index, e.d.Index()), Time: c.At})
			case isDeleted || !mapped || record.Location.Server() != h.server || f.Name == e.inbox:
			case e.inUse:
				return outcome.Refuse("%s and %s %v", e.inbox, f.Name, cyrussync.ErrSharedFiles)
			default:
				return outcome.Refuse("that user is now %s: erase them under that name", f.Name)
			}
		}
	}
	if e.Identity == last.Identity {
		for name, at := range last.Held {
			e.note(name, at)
		}
	}
	return nil
}

// presentUser returns the identity of the inbox that is in use under the name, or "".
func (e *erasure) presentUser(ctx context.Context) (string, error) {
	record, exists := e.d.Get(e.inbox)
	if !exists {
		return "", nil
	}
	if err := e.d.checkSettled(record); err != nil {
		return "", err
	}

	c, err := e.dial(ctx, record.Location.Server())
	if err != nil {
		return "", err
	}
	defer c.Close()
	f, err := c.Folder(ctx, e.inbox)
	if err != nil {
		return "", backendError(record.Location.Server(), "reading "+string(e.inbox), err)
	}
	return f.Identity(), nil
}

// formerUser returns the chosen user, or the only one, of those who have had the name. A backend that is down might have them
// in use under another name, and a repository might have a later one.
func (e *erasure) formerUser(ctx context.Context, chosen, erased string) (string, error) {
	saved, failures := e.cfg.Backups.FindUser(ctx, e.inbox, "")
	users := map[string]string{}
	if erased != "" {
		users[erased] = "already erased"
	}
	for _, s := range saved {
		users[s.Identity] = cmp.Or(users[s.Identity], fmt.Sprint("last backup ", s.Last.Format(time.DateOnly), " as ", s.Name))
	}
	e.visit(func(h *holder) error { return h.list(ctx, e.inbox) })
	for _, h := range e.holders {
		if h.err != nil && !e.d.Standby(h.server) {
			return "", backendError(h.server, "looking for "+string(e.inbox), h.err)
		}
		for _, f := range h.folders {
			if c, _ := names.AsCopy(e.d.ns, f.Name); c.Original == e.inbox {
				users[f.Identity()] = "deleted " + c.At.Format(time.DateOnly)
			}
		}
	}

	var choices []string
	for _, identity := range slices.Sorted(maps.Keys(users)) {
		if identity == chosen || chosen == "" && len(users) == 1 && len(failures) == 0 {
			return identity, nil
		}
		choices = append(choices, fmt.Sprintf("--id %s (%s)", identity, users[identity]))
	}
	if len(choices)+len(failures) == 0 {
		return "", &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("no server and no backup has the inbox %s", e.inbox),
			Hint: "only users can be erased; see " + admin.Suggest("mailbox show", string(e.inbox))}
	}
	return "", outcome.Refuse("nothing was erased, because it is unclear which user of the name %s is meant:\n%s",
		e.inbox, strings.Join(slices.Concat(choices, failures), "\n"))
}

// plan collects the person's other names, and what is stored under them.
func (e *erasure) plan(ctx context.Context) error {
	r := &e.report
	saved, failures := e.cfg.Backups.FindUser(ctx, e.inbox, e.Identity)
	for _, name := range e.names() {
		e.d.noteRenames(e.person, name)
	}
	for _, s := range saved {
		e.note(s.Name, timeOnly(s.Last))
		r.Backups = append(r.Backups, s.Node)
	}
	r.Name, r.ID, r.Names, r.Pending = e.inbox, e.Identity, e.names(), failures
	r.Backups, r.Folders = slices.Compact(slices.Sorted(slices.Values(r.Backups))), map[mbox.Server][]mbox.Name{}
	r.Fingerprint = fmt.Sprint(e.Identity, " ", e.inUse, " ", r.Names)

	e.visit(func(h *holder) error { return h.list(ctx, r.Names...) })
	for _, h := range e.holders {
		if h.err != nil {
			e.check(h)
		} else if err := e.planOn(ctx, h); err != nil {
			return err
		}
	}
	for _, server := range slices.DeleteFunc(e.admin.Named(), func(s mbox.Server) bool { return !e.d.Fenced(s) }) {
		r.Remains = append(r.Remains, fmt.Sprintf("whatever is on %s, which has failed over", server))
	}
	r.Remains = append(r.Remains, alwaysRemains...)
	return e.deleteUser(ctx, false)
}

func (e *erasure) planOn(ctx context.Context, h *holder) error {
	deleted, live, kept := e.sort(h)
	if len(kept) > 0 {
		e.report.Remains = append(e.report.Remains, fmt.Sprintf("on %s, deleted folders that may be another person's: %s", h.server, some(folderNames(kept))))
	}
	own := &target{client: h.client, folders: append(live, deleted...), report: ChangeReport{Server: h.server}}
	if len(own.folders) == 0 {
		return nil
	}
	for _, f := range own.folders {
		c, _ := names.AsCopy(e.d.ns, f.Name)
		h.former[cmp.Or(c.Original, f.Name)] = f.Partition
	}
	e.report.Folders[h.server] = folderNames(own.folders)
	_, err := own.checkIDs(ctx)
	return err
}

// apply removes a move's old files first, because that needs the inbox.
func (e *erasure) apply(ctx context.Context) error {
	r := &e.report
	r.Notes, r.Pending = nil, nil
	oldFiles, err := e.cfg.RemoveOldFiles(ctx, e.uniqueID())
	if err != nil {
		return outcome.Refuse("nothing was erased: %v", err)
	}
	if err := e.remember(ctx); err != nil {
		return err
	}
	if err := e.deleteUser(ctx, true); err != nil {
		return err
	}

	e.purge(ctx)
	e.visit(func(h *holder) error { return h.list(ctx, r.Names...) })
	for _, h := range e.holders {
		e.check(h)
		if h.err != nil {
			continue
		}
		for _, name := range r.Names {
			if err := e.clearName(ctx, h, name); err != nil {
				e.pend("%s may still have scripts, subscriptions, seen state or databases of %s: %.400v", h.server, name, err)
			}
		}
	}
	remains, failures := e.cfg.Backups.EraseUser(ctx, e.inbox, e.Identity)
	r.Remains, r.Pending = slices.Concat(oldFiles, remains, r.Remains), append(r.Pending, failures...)

	if len(r.Pending) > 0 {
		r.Error = "the erasure is incomplete: " + strings.Join(r.Pending, "; ")
		return nil
	}
	e.Held = nil
	return e.remember(ctx)
}

func (e *erasure) remember(ctx context.Context) error {
	text, err := json.Marshal(e.person)
	if err != nil {
		return err
	}
	return e.record(ctx, settingErased, e.inbox, string(text))
}

// deleteUser does what mailbox delete does, or only checks that it can. If the user is gone, it still clears the name.
func (e *erasure) deleteUser(ctx context.Context, apply bool) error {
	root, exists := e.d.Get(e.inbox)
	if exists && !e.inUse { // the name's rights are its new user's
		return nil
	}
	freed, err := e.planRelease(ctx, e.d, &ChangeReport{Name: e.inbox}, false)
	if err == nil && exists {
		err = e.deleteInbox(ctx, root, apply)
	}
	if err != nil || freed == nil {
		return err
	}
	if !apply {
		e.report.Notes = append(e.report.Notes, fmt.Sprintf("%s loses any app passwords, and the rights on %s.",
			freed.user, cmp.Or(listGrants(freed.grants), "other mailboxes")))
		return nil
	}

	freed.keepFiles = true
	notes, err := e.release(ctx, *freed)
	if e.report.Pending = append(e.report.Pending, notes...); err != nil {
		e.pend("%s may keep rights on other mailboxes: %.500v", freed.user, err)
	}
	e.revokeAppPasswords(ctx, freed.user)
	return nil
}

// revokeAppPasswords makes all frontends refuse a user's lines in their files, which murderd cannot write.
func (e *erasure) revokeAppPasswords(ctx context.Context, user mbox.UserID) {
	found := e.appPasswords(ctx, appPasswordQuery{User: user, Forget: true})
	for rows := range slices.Chunk(found.revocations, fsm.MaxCredentialRows) {
		if err := e.host.Propose(ctx, fsm.PutCredentials{Rows: rows}); err != nil {
			e.pend("the app passwords could not be revoked: %v", err)
		}
	}

	if found.inDatabase {
		e.pend("revoke the app passwords %s", found.revoke)
	} else if found.revoke != "" {
		e.report.Remains = append(e.report.Remains, "the hashes of the revoked app passwords. Remove them "+found.revoke)
	}
	if unknown := strings.TrimSpace(strings.Join(found.unchecked, " ") + " " + found.outage); unknown != "" {
		e.pend("app passwords could not be checked on %s", unknown)
	}
}

func (e *erasure) deleteInbox(ctx context.Context, root mbox.Entry, apply bool) error {
	t, err := e.open(ctx, e.d, root)
	if err != nil {
		return err
	}
	defer t.client.Close()
	if t.folders[0].Identity() != e.Identity {
		return outcome.Refuse("%s has just changed: review the new plan", e.inbox)
	}
	if err := t.checkDeletedNames(ctx, e.d); err != nil || !apply {
		return err
	}

	ids, err := t.checkIDs(ctx)
	if err != nil {
		return err
	}
	return e.Service.apply(ctx, t, "", false, "deleting", func(ctx context.Context) error {
		return cyrussync.DeleteInUse(ctx, t.client, t.folders, ids)
	})
}
