package simcyrus

import (
	"fmt"
	"slices"

	"murder/internal/mbox"
)

// createMailbox follows imapd.c, cmd_create.
func (s *session) createMailbox(words value) error {
	name, local := s.internal(words.at(1)), words.at(0).upper() == "LOCALCREATE"
	parent, _ := s.parent(name) // mboxlist.c, mboxlist_create_namecheck
	if !s.isAdmin() && !s.viewer.Owns(name) && s.require(parent, mbox.CreateMbox) != nil {
		return errDenied
	}

	defer s.lockOwner(name)()
	e := entry{name: name, id: words.at(len(words.items) - 1).get("MAILBOXID").text}
	if _, err := s.create(e, 0, change{local: local, force: local}); err != nil {
		return err
	}
	s.code = "[MAILBOXID (" + s.disk.entries[name].id + ")] "
	return nil
}

// deleteMailbox follows cmd_delete. It does not tell the master of a mailbox that it deletes at once.
func (s *session) deleteMailbox(words value) error {
	name := s.internal(words.at(1))
	defer s.lockOwner(name)()
	e, err := s.lookup(name)
	if err == nil && !s.isDeleted(name) {
		err = s.require(e, mbox.DeleteMbox)
	}
	switch {
	case err != nil:
		return err
	case !name.IsInbox() && !s.isDeleted(name) && len(s.children(name)) > 0:
		return errHasChildren
	}

	err = s.removeAsConfigured(name, change{local: s.deletesAtOnce() || s.isDeleted(name)})
	if err != nil || !name.IsInbox() {
		return err
	}

	for _, child := range s.userTree(s.owner(name), present, intermediate) { // delmbox
		if s.isDeleted(child.name) {
			continue
		}
		if err := s.removeAsConfigured(child.name, change{}); err != nil {
			s.out.send(fmt.Sprintf("* NO delete %s: %v", child.name, err))
		}
	}
	s.deleteUserData(s.owner(name))
	return nil
}

// renameMailbox follows cmd_rename and renmbox, which continue after the failure of a child.
func (s *session) renameMailbox(words value) error {
	from, to := s.internal(words.at(1)), s.internal(words.at(2))
	defer s.lockOwners(from, to)()
	e, err := s.lookup(from)
	if err == nil && !s.isAdmin() {
		err = s.require(e, mbox.DeleteMbox)
	}
	if err != nil {
		return err
	}

	renamesUser := from.IsInbox() && to.IsInbox()
	children := s.children(from)
	taken := func(child entry) bool { return s.disk.entries[to+child.name[len(from):]].kind == present }
	if slices.ContainsFunc(children, taken) { // checkmboxname
		return errExists
	}

	if err := s.renameOne(from, to, renamesUser, false); err != nil {
		return err
	}
	for _, child := range children {
		if err := s.renameOne(child.name, to+child.name[len(from):], renamesUser, renamesUser); err != nil {
			s.out.send(fmt.Sprintf("* NO rename %s: %v", child.name, err))
		}
	}
	if renamesUser {
		s.disk.subscriptions[s.owner(to)] = s.disk.subscriptions[s.owner(from)] // they are stored by the inbox's unique ID
		delete(s.disk.subscriptions, s.owner(from))
		s.logChange(logEntry{kind: "UNUSER", user: s.owner(from)})
		s.logChange(logEntry{kind: "USER", user: s.owner(to)})
	}
	return nil
}

// renameOne gives a new user the rights of the old one (user.c, user_renameacl).
func (s *session) renameOne(from, to mbox.Name, renamesUser, force bool) error {
	if err := s.rename(from, to, change{force: force}); err != nil || !renamesUser {
		return err
	}

	for who, rights := range s.disk.entries[to].acl.Entries {
		if who == string(s.owner(from)) && s.setRights(to, string(s.owner(to)), rights) == nil {
			_ = s.setRights(to, who, "") // cmd_rename ignores the result
		}
	}
	return nil
}

// pushMailbox follows cmd_mupdatepush.
func (s *session) pushMailbox(words value) error {
	e, err := s.lookup(s.internal(words.at(1)))
	if err != nil {
		return err
	}
	return s.tellMaster(activate(e.name, s.location(), e.acl))
}
