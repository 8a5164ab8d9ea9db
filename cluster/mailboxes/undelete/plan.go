package undelete

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// sameDeletion is the longest pause between the folders of one deletion. Cyrus stamps each folder separately.
const sameDeletion = 2 * time.Minute

func plan(v *fsm.View, ns mbox.Namespace, req Request) (Report, error) {
	meant, err := resolve(v, ns, req.Name)
	if err != nil {
		return Report{}, err
	}
	root, copies, anchor := find(v, ns, meant)
	if len(copies) == 0 {
		return Report{}, &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("the map has no deleted copy of %.200q", req.Name),
			Hint: "Cyrus keeps one only with delete_mode: delayed, and until cyr_expire -D removes it"}
	}
	target := root
	if req.To != "" {
		if target, err = newName(v, ns, req.To); err != nil {
			return Report{}, err
		}
	}
	chosen := together(copies, anchor)
	if req.All {
		chosen = slices.Concat(chosen, copies)
	}
	owners := ownersOf(v, ns, root)
	owner := owners.of(copies[anchor])
	if inbox := fsm.MoveRoot(root); owner != "" && req.To == "" {
		if _, exists := v.Get(inbox); exists {
			return Report{}, errEarlierOwner(root, string(inbox)+" exists, and is never overwritten")
		}
	}
	chosen = slices.DeleteFunc(chosen, func(c names.Copy) bool { return owners.of(c) != owner })
	if cyrussync.IsSetAside(ns, owner) { // its date does not show whether the copies that were deleted normally are the same user's
		aside := cyrussync.IsSetAside(ns, copies[anchor].Name)
		chosen = slices.DeleteFunc(chosen, func(c names.Copy) bool { return cyrussync.IsSetAside(ns, c.Name) != aside })
	}
	if req.To != "" {
		if chosen = slices.DeleteFunc(chosen, isScripts); len(chosen) == 0 {
			return Report{}, outcome.Refuse("%s", scriptsStay)
		}
	}
	report, planned, taken := Report{Name: string(root)}, make(map[mbox.Name]mbox.Server), []mbox.Name(nil)
	for _, c := range chosen {
		name := target + c.Original[len(root):]
		if _, exists := v.Get(name); exists {
			taken = append(taken, name)
		} else if _, twice := planned[name]; !twice {
			planned[name] = c.Location.Server()
			report.Folders = append(report.Folders, Folder{Name: name, Copy: c.Name, Server: c.Location.Server(), Deleted: c.At})
		}
	}
	if len(report.Folders) == 0 || slices.Contains(taken, target) && !req.All {
		return Report{}, &admin.Error{Code: http.StatusConflict, Message: fmt.Sprintf("%s exists, and is never overwritten", taken[0]),
			Hint: "bring the copy back under another name with --to, such as --to " + admin.ShellWord(freeName(target))}
	}
	// Parents first. Cyrus: mboxlist_create_namecheck refuses a folder of a user without an inbox.
	slices.SortFunc(report.Folders, func(a, b Folder) int { return mbox.OrderDB.Compare(a.Name, b.Name) })
	digest := sha256.New()
	for _, f := range report.Folders {
		if err := checkPlace(v, ns, f, planned); err != nil {
			return Report{}, err
		}
		fmt.Fprintf(digest, "%q %q %q\n", f.Copy, f.Name, f.Server)
	}
	report.Fingerprint, report.Notes = fmt.Sprintf("%x", digest.Sum(nil)), notes(ns, report.Folders, len(copies))
	if req.To != "" && slices.ContainsFunc(copies, isScripts) {
		report.Notes = append(report.Notes, scriptsStay+".")
	}
	return report, nil
}

// resolve returns the reading of a typed name that has something to bring back.
func resolve(v *fsm.View, ns mbox.Namespace, typed string) (mbox.Name, error) {
	return names.Resolve(ns, typed, func(name mbox.Name) bool {
		_, copies, _ := find(v, ns, name)
		_, exists := v.Get(name)
		return len(copies) > 0 || exists && string(name) == typed // the map's own name never means only another mailbox
	})
}

// find returns the mailbox that a name stands for, its kept copies and those below it, and the one to start from: the
// one that was named, else the mailbox's own latest copy unless it exists and there is a later one below it.
func find(v *fsm.View, ns mbox.Namespace, name mbox.Name) (root mbox.Name, copies []names.Copy, anchor int) {
	if c, ok := names.AsCopy(ns, name); ok {
		copies = names.Deleted(v, ns, c.Original)
		if anchor = slices.IndexFunc(copies, func(c names.Copy) bool { return c.Name == name }); anchor >= 0 {
			return c.Original, copies, anchor
		}
	}

	_, exists := v.Get(name)
	copies = names.Deleted(v, ns, name)
	anchor = max(0, slices.IndexFunc(copies, func(c names.Copy) bool { return c.Original == name }))
	if exists && anchor > 0 && !slices.ContainsFunc(together(copies, anchor), func(c names.Copy) bool { return c.Name == copies[0].Name }) {
		anchor = 0
	}
	return name, copies, anchor
}

// together returns the copies that were deleted in one go with the anchor, which comes first. copies are newest first.
//
// Cyrus: cmd_delete (imap/imapd.c) deletes a user's inbox before their folders. Clients delete a tree from its leaves.
func together(copies []names.Copy, anchor int) []names.Copy {
	a := copies[anchor]
	list := []names.Copy{a}
	for _, step := range []int{-1, 1} {
		for i := anchor + step; i >= 0 && i < len(copies); i += step {
			c := copies[i]
			if c.At.Sub(copies[i-step].At).Abs() > sameDeletion || c.Original == a.Original || a.Original.IsInbox() && c.At.Before(a.At) {
				break
			}
			list = append(list, c)
		}
	}
	return list
}

// formerOwner is a deleted user whose inbox Cyrus still keeps. until is when the last of their folders was deleted.
type formerOwner struct {
	inbox mbox.Name // the copy
	until time.Time
}

// formerOwners are those of one name, oldest first.
type formerOwners []formerOwner

func ownersOf(v *fsm.View, ns mbox.Namespace, name mbox.Name) (owners formerOwners) {
	inbox := fsm.MoveRoot(name)
	if !inbox.IsInbox() {
		return nil
	}
	copies := names.Deleted(v, ns, inbox)
	for i, c := range slices.Backward(copies) {
		if c.Original == inbox {
			last := slices.MaxFunc(together(copies, i), func(a, b names.Copy) int { return a.At.Compare(b.At) })
			owners = append(owners, formerOwner{c.Name, last.At})
		}
	}
	return owners
}

// of returns the kept inbox of the user who had a copy, or "" if that is the name's present owner.
func (owners formerOwners) of(c names.Copy) mbox.Name {
	if c.Original.IsInbox() {
		return c.Name
	}
	for _, o := range owners {
		if !c.At.After(o.until) {
			return o.inbox
		}
	}
	return ""
}

// newName resolves the name of a mailbox that does not exist yet, by its parent.
func newName(v *fsm.View, ns mbox.Namespace, typed string) (mbox.Name, error) {
	for _, name := range names.Spellings(ns, typed, false) {
		_, invalid := mbox.DecodeUTF7(string(name))
		parent, ok := name.Parent()
		if _, exists := v.Get(parent); ok && exists && invalid == nil && name.Validate() == nil && !strings.Contains(string(name), "/") && !ns.IsDeleted(name) {
			return name, nil
		}
	}
	return "", outcome.Refuse("%.200q is not a name below an existing mailbox, such as user.jane.Recovered", typed)
}

func freeName(name mbox.Name) mbox.Name {
	if name.IsInbox() {
		return name + ".Recovered"
	}
	return name + "-recovered"
}

// checkPlace keeps a user's folders on the backend of their inbox, as Cyrus requires.
func checkPlace(v *fsm.View, ns mbox.Namespace, f Folder, planned map[mbox.Name]mbox.Server) error {
	if v.Standby(f.Server) {
		return outcome.Refuse("%s is on %s, which is a replica or fenced", f.Copy, f.Server)
	}
	owner, personal := ns.Owner(f.Name)
	if !personal {
		return nil
	}
	inbox := ns.Inbox(owner)
	home, ok := planned[inbox]
	e, exists := v.Get(inbox)
	switch {
	case ok:
	case !exists:
		return outcome.Refuse("user %s has no inbox: undelete the whole user, or use --to", owner)
	case e.State != mbox.Active || e.Missing || v.MoveTarget(inbox) != "":
		return outcome.Refuse("user %s is being moved, or their inbox is missing: try again afterwards", owner)
	default:
		home = e.Location.Server()
	}
	if home != f.Server {
		return outcome.Refuse("%s is on %s, but user %s is on %s: move the user there first, or use --to with a mailbox on %[2]s", f.Copy, f.Server, owner, home)
	}
	return nil
}

func notes(ns mbox.Namespace, folders []Folder, kept int) (list []string) {
	if slices.ContainsFunc(folders, func(f Folder) bool { return cyrussync.IsSetAside(ns, f.Copy) }) {
		list = append(list, "A date in 2038 marks a copy that a failover has set aside. It may be from an earlier user of the name: check that first.",
			"Others keep only those rights on it that the map last had under its name. Grant any further ones again.")
	}
	if former, next := folders[0].owners(ns); former != next {
		list = append(list, "The former owner loses all rights, and the new owner, if any, gets them. Other users keep theirs.")
	}
	if others := kept - len(folders); others > 0 {
		list = append(list, fmt.Sprintf("Left as they are: %s. murderctl mailbox show lists them, and --all includes the same user's if their names are free.", admin.Count(others, "other deleted folder")))
	}
	// Cyrus: user_deletedata (imap/user.c) and mailbox_delete_dav (imap/mailbox.c) are not delayed.
	if folders[0].Name.IsInbox() {
		list = append(list, "Cyrus does not keep a deleted user's quota, subscriptions or compiled Sieve scripts: set them again.",
			"If murderctl mailbox delete removed rights on other mailboxes, murderctl events --kind admin shows them.")
	} else {
		list = append(list, "The user may have to subscribe to the folder again.")
	}
	if slices.ContainsFunc(folders, func(f Folder) bool {
		return strings.Contains(string(f.Name), ".#calendars") || strings.Contains(string(f.Name), ".#addressbooks")
	}) {
		owner, _ := ns.Owner(folders[0].Name)
		list = append(list, fmt.Sprintf("For the calendars and address books, run on %s afterwards: %s",
			folders[0].Server, admin.CyrusCommand("dav_reconstruct", "--", admin.ShellWord(owner))))
	}
	return list
}
