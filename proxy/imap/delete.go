package imap

import (
	"bytes"
	"context"
	"time"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// ghostGrace is how long a backend gets to take a mailbox it has deleted off the map by itself.
const ghostGrace = 300 * time.Millisecond

// remove executes DELETE at the mailbox's backend, and sees to it that the map follows.
func (s *session) remove(c *command) error {
	args, err := c.Args(1)
	if err != nil {
		return err
	}
	var gone []mbox.Entry
	var name mbox.Name
	partly := false
	x, err := s.atPlace(s.normalized(args[0]), func(e mbox.Entry) (*exchange, error) {
		name, gone = e.Name, s.deletedWith(e)
		if err := s.checkDeletedNames(e.Location.Server(), gone); err != nil {
			return nil, err
		}

		// Cyrus says nothing until everything is gone, but for what could not be deleted.
		x := &exchange{tag: c.tag, stall: s.cfg.Limits.BackendStall, removes: c.removes(), take: func(line []byte) bool {
			partly = partly || bytes.HasPrefix(line, []byte("* NO "))
			return false
		}}
		x.changes = []mbox.Stored{changeOf(e.Name)}
		err := s.ask(e.Location.Server(), c.verb.idempotent, x, func(string) []byte { return append(bytes.Clone(c.line), "\r\n"...) })
		if err == nil && mupdateFailed(x.tagged) {
			s.rollBack(e.Location.Server(), e, "")
			return nil, refusalOf(x.tagged)
		}
		return x, err
	})
	if err != nil {
		return err
	}
	if st, _, _ := imapwire.ParseStatus(x.tagged); st == imapwire.OK {
		s.special.forget()
		s.mapChanged()
		if !partly { // else some of them are there
			s.removeGhosts(s.followRewrites(gone))
			s.freeName(name)
		}
	}
	return s.tagged(c, x)
}

// deletedWith returns the records that go with e: everything of a user when it is an INBOX.
func (s *session) deletedWith(e mbox.Entry) []mbox.Entry {
	if !e.Name.IsInbox() {
		return []mbox.Entry{e}
	}
	var list []mbox.Entry
	mbox.Subtree(s.cfg.Directory.View(), e.Name, func(child mbox.Entry) bool {
		if child.Location.Server() == e.Location.Server() {
			list = append(list, child)
		}
		return len(list) < 100_000
	})
	return list
}

// followRewrites returns the present records of deleted mailboxes, where the deletion itself has rewritten them. Cyrus 3.12
// activates a mailbox while it removes its annotations (mboxlist.c, mboxlist_deletemailbox). That changes a record to which a
// RENAME gave no partition. Only the backend can tell it from a new mailbox with that name.
func (s *session) followRewrites(gone []mbox.Entry) []mbox.Entry {
	view := s.cfg.Directory.View()
	for i, was := range gone {
		now, _ := view.Get(was.Name)
		rewritten := now.State == mbox.Active && now.Index != was.Index && now.Location.Server() == was.Location.Server()
		ext, named := s.view.External(was.Name)
		if !rewritten || !named || now.ACL != was.ACL { // other rights could hide it
			continue
		}

		x := &exchange{take: func(line []byte) bool { return bytes.HasPrefix(line, []byte("* MYRIGHTS ")) }}
		err := s.ask(now.Location.Server(), true, x, func(tag string) []byte {
			return append(appendName([]byte(tag+" MYRIGHTS"), string(ext)), "\r\n"...)
		})
		if err == nil && isMissing(x.tagged) {
			gone[i] = now
		}
	}
	return gone
}

// removeGhosts takes mailboxes off the map that their backend has deleted without telling, unless
// somebody has touched the record since.
//
// Cyrus 3.6: with "delete_mode: immediate" a backend never tells.
func (s *session) removeGhosts(gone []mbox.Entry) {
	ghosts := func() (writes []mbox.Write) {
		view := s.cfg.Directory.View()
		for _, e := range gone {
			if now, ok := view.Get(e.Name); ok && now.State == mbox.Active && (now.Index == e.Index || isTombstone(now, e)) {
				writes = append(writes, mbox.Write{Kind: mbox.Remove, Name: e.Name, IfIndex: now.Index, By: s.origin()})
			}
		}
		return writes
	}
	if s.unsynced || len(ghosts()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.Limits.Barrier)
	defer cancel()
	grace := time.NewTimer(ghostGrace)
	defer grace.Stop()
	for len(ghosts()) > 0 {
		select {
		case <-s.srv.follow.next():
			continue
		case <-grace.C:
		case <-ctx.Done():
		}
		break
	}
	if err := s.srv.takeOff(ctx, ghosts()); err != nil {
		s.log().Warn("removing deleted mailboxes from the map failed", "err", err)
	}
}

// isTombstone reports whether now is the record that a backend has sent for the mailbox was while deleting it.
//
// Cyrus 3.6: removing a mailbox's annotations activates its deleted entry, which has neither partition nor ACL
// (mailbox.c, mailbox_annot_changed; mboxlist.c, mboxlist_update_foldermodseq).
func isTombstone(now, was mbox.Entry) bool {
	server, partition := now.Location.Split()
	return server == was.Location.Server() && partition == "" && now.ACL == ""
}
