package imap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// A backend tells the map of a change in up to three steps: DELETE, RESERVE, ACTIVATE. If that dialogue breaks off, the backend
// rolls its own list back and the map keeps the steps that it has heard (Cyrus: mboxlist_renamemailbox, which also serves a
// delayed DELETE, and mboxlist_createmailbox). Only the backend's client learns of it, so the session rolls the map back too.

// mupdateFailures are parts of the texts in Cyrus: imap/mupdate_err.et.
var mupdateFailures = []string{"mupdate", "no connection to server", "no authentication to server", "timed out waiting for server"}

// mupdateFailed reports whether a backend has refused a command because it could not tell the map.
func mupdateFailed(tagged []byte) bool {
	st, _, text := imapwire.ParseStatus(tagged)
	return st == imapwire.No && slices.ContainsFunc(mupdateFailures, func(part string) bool {
		return strings.Contains(strings.ToLower(text), part)
	})
}

// rollBack undoes what the map has heard of a change that server has given up. The change was to remove the record old and to
// make the name made; either may be zero. What rollBack cannot undo stays a finding of murderctl doctor.
func (s *session) rollBack(server mbox.Server, old mbox.Entry, made mbox.Name) {
	err := s.barrier()
	if err == nil {
		err = errors.Join(s.restore(old), s.unmake(server, made))
	}
	if err != nil {
		s.log().Warn("an interrupted change may remain in the map", "backend", server, "mailbox", old.Name, "new", made,
			"err", err, "hint", "murderctl doctor")
	}
}

// stoppedAt returns the mailbox at which the RENAME of root has broken off, and the name that it was to get.
//
// Cyrus: cmd_rename takes root first, then those below it, and stops at a failure with "* NO rename OLD NEW: why", unquoted.
func (s *session) stoppedAt(before mbox.View, root mbox.Entry, to mbox.Name, complaint string) (old mbox.Entry, made mbox.Name) {
	old, made = root, to
	mbox.Subtree(before, root.Name, func(e mbox.Entry) bool {
		name := to + e.Name[len(root.Name):]
		source, _ := s.view.External(e.Name)
		target, _ := s.view.External(name)
		if e.State == mbox.Active && strings.HasPrefix(complaint, fmt.Sprintf("* NO rename %s %s: ", source, target)) {
			old, made = e, name
		}
		return complaint != ""
	})
	return old, made
}

// restore puts a record back if its name is still free and its server has the mailbox.
func (s *session) restore(e mbox.Entry) error {
	if _, there := s.cfg.Directory.View().Get(e.Name); there || e.Name == "" {
		return nil
	}
	presence, err := s.srv.presence(s.ctx, e)
	if err != nil || presence != cyrusadmin.Present {
		return err
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.Limits.Barrier)
	defer cancel()
	verdicts, err := s.cfg.Directory.Write(ctx, []mbox.Write{
		{Kind: mbox.Activate, Name: e.Name, Location: e.Location, ACL: e.ACL, IfIndex: mbox.IfAbsent, By: s.origin()}})
	if err == nil {
		s.log().Info("record restored in the map", "mailbox", e.Name, "outcome", verdicts[0].Outcome.String())
	}
	return err
}

// unmake removes the record of a name if server lacks the mailbox. A reservation runs out by itself, and lets server try again.
func (s *session) unmake(server mbox.Server, name mbox.Name) error {
	e, active := s.active(name)
	if !active || e.Missing || e.Location.Server() != server { // a missing one is older than the command
		return nil
	}
	presence, err := s.srv.presence(s.ctx, e)
	if err != nil || presence == cyrusadmin.Present {
		return err
	}
	return s.srv.takeOff(s.ctx, []mbox.Write{{Kind: mbox.Remove, Name: name, IfIndex: e.Index, By: s.origin()}})
}

// origin is how a record's history names the session.
func (s *session) origin() mbox.Session {
	return mbox.Session{ID: "imap-" + s.id, Identity: string(s.user), Peer: s.peer.String()}
}
