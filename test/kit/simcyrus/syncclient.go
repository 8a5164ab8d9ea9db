package simcyrus

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// This file and update.go follow the client's half of sync_support.c, as with the option -L.

// replica is a connection to a sync_server, or to the imapd of an XFER's target.
type replica struct {
	*stream
	host     string
	overIMAP bool
	tags     int
	uploaded map[string]bool // the GUIDs that the server has staged
}

// exchange sends a line, and returns the untagged responses.
func (r *replica) exchange(command string) (responses []value, _ error) {
	if r.overIMAP {
		r.tags++
		command = fmt.Sprintf("S%d %s", r.tags, command)
	}
	r.send(command)

	for {
		line, err := r.readLine()
		if err != nil {
			return nil, errUnavailable
		}
		if data, ok := strings.CutPrefix(line, "* "); ok {
			responses = append(responses, parse(data))
			continue
		}

		if r.overIMAP {
			_, line, _ = strings.Cut(line, " ")
		}
		if strings.HasPrefix(line, "OK") {
			return responses, nil
		}
		r.p.logf(fmt.Sprintf("%.100q: %s", command, line))
		return nil, syncError(line)
	}
}

func (r *replica) run(command string) ([]value, error) {
	if r.overIMAP {
		command = "SYNC" + command
	}
	return r.exchange(command)
}

func (r *replica) apply(command string) error {
	_, err := r.run("APPLY " + command)
	return err
}

func (r *replica) restart() error {
	clear(r.uploaded)
	_, err := r.run("RESTART")
	return err
}

func (r *replica) quoteAll(names []mbox.Name) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, r.quote(string(name)))
	}
	return "(" + strings.Join(quoted, " ") + ")"
}

// remoteState is the response to a GET.
type remoteState struct {
	folders       []folder
	subscriptions []mbox.Name
}

func (r *replica) get(command string) (state remoteState, _ error) {
	responses, err := r.run("GET " + command)
	for _, response := range responses {
		switch response.at(0).text {
		case "MAILBOX":
			state.folders = append(state.folders, parseFolder(response.at(1)))
		case "LSUB":
			for _, name := range response.at(1).texts() {
				state.subscriptions = append(state.subscriptions, mbox.Name(name))
			}
		}
	}
	return state, err
}

// withID returns nil if the server has no such folder.
func (s remoteState) withID(id string) *folder {
	if i := slices.IndexFunc(s.folders, func(f folder) bool { return f.id == id }); i >= 0 {
		return &s.folders[i]
	}
	return nil
}

// lockUser follows sync_lock. Each destination has its own lock (_synclock_name).
func (r *replica) lockUser(user mbox.UserID) (unlock func()) {
	return r.p.lock("sync " + r.host + " " + string(user))
}

// maxTries is how often the state is read again after a rename.
const maxTries = 3

// syncMailboxes follows sync_do_mailboxes.
func (r *replica) syncMailboxes(user mbox.UserID, names []mbox.Name) error {
	defer r.lockUser(user)()
	for range maxTries {
		remote, err := r.get("MAILBOXES " + r.quoteAll(names))
		if err == nil {
			err = r.syncFolders(names, remote, false)
		}
		if !errors.Is(err, errAgain) {
			return err
		}
	}
	return errChanged
}

// syncUser follows sync_do_user, which skips a user without an inbox.
func (r *replica) syncUser(user mbox.UserID) error {
	p := r.p
	defer r.lockUser(user)()
	for range maxTries {
		remote, err := r.get("USER " + r.quote(string(user)))
		if err == nil {
			_, _, err = p.open(p.cfg.Namespace.Inbox(user), false)
		}
		if err != nil {
			return ignoreMissing(err)
		}

		switch err := r.syncFolders(namesOf(p.userTree(user, present)), remote, true); {
		case err == nil:
			return r.syncSubscriptions(user, remote.subscriptions)
		case !errors.Is(err, errAgain):
			return err
		}
	}
	return errChanged
}

func namesOf(entries []entry) (names []mbox.Name) {
	for _, e := range entries {
		names = append(names, e.name)
	}
	return names
}

// syncFolders follows do_folders. It matches folders by unique ID, and deletes only those that have a tombstone here.
func (r *replica) syncFolders(names []mbox.Name, remote remoteState, mayDelete bool) error {
	var local []entry
	for _, name := range names {
		if e := r.p.disk.entries[name]; e.kind == intermediate { // find_reserve_all
			local = append(local, e)
			continue
		}

		e, _, err := r.p.open(name, false)
		if ignoreMissing(err) != nil {
			return err
		}
		if err == nil {
			local = append(local, e)
		}
	}
	if err := r.reserve(local, remote); err != nil {
		return err
	}

	var renames []renaming
	for _, theirs := range remote.folders {
		i := slices.IndexFunc(local, func(e entry) bool { return e.id == theirs.id })
		switch {
		case i >= 0 && local[i].name != theirs.name:
			renames = append(renames, renaming{theirs.name, local[i]})
		case i < 0 && mayDelete && r.p.disk.entries[theirs.name].kind == tombstone:
			if err := r.deleteFolder(theirs.name); err != nil {
				return err
			}
		}
	}
	if len(renames) > 0 {
		return r.renameAll(renames)
	}

	for _, e := range local {
		if err := r.updateMailbox(e, remote.withID(e.id)); err != nil {
			return err
		}
	}
	return nil
}

type renaming struct {
	from mbox.Name
	to   entry
}

// renameAll frees each name before it is used, so it never gets through a cycle. The caller then begins again.
func (r *replica) renameAll(pending []renaming) error {
	for {
		i := slices.IndexFunc(pending, func(next renaming) bool {
			return !slices.ContainsFunc(pending, func(other renaming) bool { return other.from == next.to.name })
		})
		if i < 0 {
			return errAgain
		}

		next := pending[i]
		err := r.apply(fmt.Sprintf("LOCAL_RENAME %%(OLDMBOXNAME %s NEWMBOXNAME %s PARTITION %s UIDVALIDITY %d)",
			r.quote(string(next.from)), r.quote(string(next.to.name)), partition, next.to.validity))
		if err != nil {
			return err
		}
		pending = slices.Delete(pending, i, i+1)
	}
}

// reserve follows find_reserve_all and sync_reserve_partition.
func (r *replica) reserve(local []entry, remote remoteState) error {
	wanted := map[string]bool{}
	var guids []string
	for _, e := range local {
		theirs, m := remote.withID(e.id), r.p.disk.directories[e.id]
		if m == nil {
			continue
		}
		for _, rec := range m.records {
			isNew := theirs == nil || rec.uid > theirs.lastUID
			if isNew && m.files[rec.uid] != "" && !wanted[rec.guid] {
				wanted[rec.guid], guids = true, append(guids, rec.guid)
			}
		}
	}
	clear(r.uploaded)
	if len(guids) == 0 || len(remote.folders) == 0 {
		return nil
	}

	var names []mbox.Name
	for _, f := range remote.folders {
		names = append(names, f.name)
	}
	responses, err := r.run(fmt.Sprintf("APPLY RESERVE %%(PARTITION %s MBOXNAME %s GUID (%s))", partition, r.quoteAll(names),
		strings.Join(guids, " ")))
	for _, response := range responses {
		for _, missing := range response.at(1).texts() {
			delete(wanted, missing)
		}
	}
	r.uploaded = wanted
	return err
}

// deleteFolder follows sync_do_folder_delete.
func (r *replica) deleteFolder(name mbox.Name) error {
	return ignoreMissing(r.apply("LOCAL_UNMAILBOX " + r.quote(string(name))))
}

// syncSubscriptions follows sync_do_user_sub.
func (r *replica) syncSubscriptions(user mbox.UserID, theirs []mbox.Name) error {
	ours := r.p.disk.subscriptions[user]
	for _, name := range slices.Concat(ours, theirs) {
		if slices.Contains(ours, name) == slices.Contains(theirs, name) {
			continue
		}
		if err := r.syncSubscription(user, name); err != nil {
			return err
		}
	}
	return nil
}

// syncSubscription follows user_sub: it sends the present state, whatever was logged.
func (r *replica) syncSubscription(user mbox.UserID, name mbox.Name) error {
	verb := "UNSUB"
	if slices.Contains(r.p.disk.subscriptions[user], name) {
		verb = "SUB"
	}
	return r.apply(fmt.Sprintf("%s %%(USERID %s MBOXNAME %s)", verb, r.quote(string(user)), r.quote(string(name))))
}

// syncServerNotes follows sync_do_annotation.
func (r *replica) syncServerNotes() error {
	responses, err := r.run(`GET ANNOTATION ""`)
	var theirs []annotation
	for _, response := range responses {
		theirs = append(theirs, parseAnnotation(response.at(1)))
	}

	ours := r.p.disk.serverNotes
	for _, a := range theirs {
		kept := slices.ContainsFunc(ours, func(own annotation) bool { return own.entry == a.entry && own.user == a.user })
		if !kept && err == nil {
			err = r.apply("UNANNOTATION " + r.formatNote("", annotation{a.entry, a.user, ""}))
		}
	}
	for _, a := range ours {
		if !slices.Contains(theirs, a) && err == nil {
			err = r.apply("ANNOTATION " + r.formatNote("", a))
		}
	}
	return err
}
