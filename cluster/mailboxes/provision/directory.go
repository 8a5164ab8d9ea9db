package provision

import (
	"fmt"
	"net/http"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// directory decides what the map allows. It does no I/O.
type directory struct {
	*fsm.View
	ns mbox.Namespace
}

func isShared(name mbox.Name) bool {
	_, personal := name.User()
	return !personal
}

// find returns the existing mailbox that a typed name means.
func (d directory) find(typed string, shared bool) (mbox.Entry, error) {
	if len(typed) > mbox.MaxNameLen {
		return mbox.Entry{}, outcome.Refuse("the name is longer than %d bytes", mbox.MaxNameLen)
	}
	name, err := names.Resolve(d.ns, typed, func(name mbox.Name) bool {
		_, exists := d.Get(name)
		return exists && (!shared || isShared(name))
	})

	e, exists := d.Get(name)
	switch {
	case err != nil:
		return mbox.Entry{}, err
	case !exists:
		return mbox.Entry{}, &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("there is no user or mailbox %.200q", typed),
			Hint: "to see whether it was deleted or renamed: " + admin.Suggest("mailbox show", strings.TrimSpace(typed))}
	case d.ns.IsDeleted(name):
		return mbox.Entry{}, outcome.Refuse("%s is a deleted copy: murderctl mailbox undelete restores it, and cyr_expire removes it", name)
	}
	return e, nil
}

// exactly is find for an internal name.
func (d directory) exactly(name mbox.Name) (mbox.Entry, error) {
	e, exists := d.Get(name)
	if !exists {
		return e, outcome.Refuse("%s is not in the map", name)
	}
	return e, nil
}

// suggest returns a command for a mailbox, in a spelling that is not refused as ambiguous.
func (d directory) suggest(command string, name mbox.Name) string {
	return admin.Suggest(command, names.Argument(d.View, d.ns, name))
}

// checkSettled refuses a mailbox for which a change could be lost, or reach the wrong copy.
func (d directory) checkSettled(e mbox.Entry) error {
	server := e.Location.Server()
	_, moving := d.MoveOf(e.Name)
	_, switching := d.SwitchoverOf(server)
	switch {
	case moving || e.Transfer:
		return outcome.Refuse("%s is being moved: wait for the move or cancel it; see murderctl move status", fsm.MoveRoot(e.Name))
	case switching || d.Standby(server):
		return outcome.Refuse("%s is on %s, which is in a switchover or failover: try again afterwards", e.Name, server)
	case e.Missing:
		return outcome.Refuse("%s is missing on %s: see murderctl doctor", e.Name, server)
	case e.State != mbox.Active:
		return outcome.Refuse("%s is being created or renamed: try again in a moment", e.Name)
	}
	return nil
}

// tree returns a mailbox and those below it, parents first, if all are settled and on one backend.
func (d directory) tree(root mbox.Entry) (entries []mbox.Entry, err error) {
	mbox.Subtree(d, root.Name, func(e mbox.Entry) bool {
		entries, err = append(entries, e), d.checkSettled(e)
		if err == nil && e.Location.Server() != root.Location.Server() {
			err = outcome.Refuse("%s is on %s, but %s is on %s: move them to one backend first", root.Name, root.Location.Server(), e.Name, e.Location.Server())
		}
		return err == nil
	})
	return entries, err
}

// subtree returns the names at and below root, parents first.
func (d directory) subtree(root mbox.Name) (list []mbox.Name) {
	mbox.Subtree(d, root, func(e mbox.Entry) bool {
		list = append(list, e.Name)
		return true
	})
	return list
}
