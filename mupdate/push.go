package mupdate

import (
	"maps"
	"slices"

	"murder/internal/brake"
	"murder/internal/mbox"
)

// push is the state of a session that compares a backend's mailbox list with the map.
//
// Cyrus: do_pop_mupdate in ctl_mboxlist.c sends LIST, then DELETE for each listed name that it lacks, then FIND and
// ACTIVATE for what differs, then LOGOUT. It exits at a NO to a DELETE or to the ACTIVATE that clears a moving mark, and
// in the START section of cyrus.conf that stops the boot. So a write that must not be applied is answered with OK.
type push struct {
	names   map[mbox.Name]pushFlags
	lacking map[mbox.Name]mbox.Entry // its DELETEs, which the brake decides on at the end
	// script says that the session has done what ctl_mboxlist never does. Its writes are not filtered.
	script bool
	stale  int // writes dropped because the name changed after the LIST
	left   int // leftovers that it claimed
	// unverified is the result of Config.Unverified, once asked is set.
	asked, unverified bool
}

type pushFlags uint8

const (
	withheld pushFlags = 1 << iota // FIND did not show the holder
	written                        // the session itself may have changed the record
)

func newPush(script bool) *push {
	return &push{script: script, names: map[mbox.Name]pushFlags{}, lacking: map[mbox.Name]mbox.Entry{}}
}

// withhold notes that a push's FIND was refused, for whatever reason.
func (c *conn) withhold(name mbox.Name) {
	if c.push != nil {
		c.push.names[name] |= withheld
	}
}

// pushWrite filters a write of a push. It either answers the write, or adds a condition and reports that it must be queued.
func (c *conn) pushWrite(tag string, w *mbox.Write) (queue bool, err error) {
	p := c.push
	flags := p.names[w.Name]
	if flags&withheld != 0 {
		// Cyrus: ctl_mboxlist -m without -a sends ACTIVATE although FIND was refused. It is no takeover.
		w.By.Flags = w.By.Flags&^mbox.Takeover | mbox.Withheld
	}
	if p.script {
		return true, nil
	}
	if w.Kind == mbox.Reserve || w.Kind == mbox.Deactivate {
		err := c.noPush()
		return err == nil, err
	}
	if w.Kind == mbox.Activate {
		delete(p.lacking, w.Name)
	}
	if flags&written != 0 { // the view must show the earlier write
		if err := c.commit(); err != nil {
			return false, err
		}
	}
	view := c.srv.cfg.Directory.View()
	cur, exists := view.Get(w.Name)
	deletions, known := view.(DeletionView)
	unverified := w.Kind == mbox.Activate && w.ACL != mbox.WipeACL && c.isUnverified()
	if unverified && cur.State == mbox.Active && cur.Location.Server() == c.syncing {
		w.ACL = cur.ACL
	}
	switch {
	case flags&written == 0 && lastChange(view, cur, w.Name) > c.listed:
		p.stale++
		return false, c.acknowledge(tag, w.Kind)
	case w.Kind == mbox.Activate && (w.ACL == mbox.WipeACL || known && deletions.DeletedElsewhere(w.Name, c.current(w.Location.Server()))):
		p.left++
		return false, c.acknowledge(tag, w.Kind)
	case unverified && !exists, w.Kind == mbox.Activate && c.current(w.Location.Server()) == c.syncing && c.pushesCopy(view, cur):
		return false, c.acknowledge(tag, w.Kind)
	case w.Kind == mbox.Delete && exists && !cur.Transfer && c.speaksFor(cur.Location.Server()):
		p.lacking[w.Name] = cur
		return false, c.acknowledge(tag, w.Kind)
	case cur.Missing && w.Kind == mbox.Activate && cur.Location == w.Location && cur.ACL == w.ACL:
		w.Kind = mbox.MarkPresent // during a migration, an ACTIVATE that changes nothing would stop at the old master
	}
	if w.IfIndex = cur.Index; !exists {
		w.IfIndex = mbox.IfAbsent
	}
	if exists || w.Kind != mbox.Delete {
		p.names[w.Name] |= written
	}
	return true, nil
}

// isUnverified reports whether a push may come from a backup. It then changes no ACL, and neither adds nor removes a name.
func (c *conn) isUnverified() bool {
	p := c.push
	if !p.asked && c.srv.cfg.Unverified != nil {
		p.asked, p.unverified = true, c.srv.cfg.Unverified(c.syncing)
	}
	return p.unverified
}

// noPush stops filtering a session that has turned out to be another client, and applies the DELETEs that were held back.
func (c *conn) noPush() error {
	if err := c.commit(); err != nil {
		return err
	}
	held := slices.Collect(maps.Values(c.push.lacking))
	c.push.script, c.push.lacking = true, nil
	if _, err := brake.Forget(c.srv.ctx, c.srv.cfg.Directory, held, c.session); err != nil {
		c.log.Warn("closing because earlier DELETEs could not be applied", "user", c.session.Identity, "err", err)
		return errNoReply
	}
	return nil
}

// lastChange returns the log index at which a name was last written or deleted, 0 if that is not known.
func lastChange(view mbox.View, cur mbox.Entry, name mbox.Name) uint64 {
	if v, ok := view.(TombstoneView); ok && cur.State == mbox.Absent {
		return v.DeletedAt(name)
	}
	return cur.Index
}

// acknowledge answers OK to a write that is not proposed, after the writes before it.
func (c *conn) acknowledge(tag string, kind mbox.Kind) error {
	if err := c.commit(); err != nil {
		return err
	}
	c.replyTo(kind.String(), tag, "OK", "done")
	return nil
}

// verbOf returns the command that the client sent for a write.
func verbOf(kind mbox.Kind) string {
	if kind == mbox.MarkPresent {
		kind = mbox.Activate
	}
	return kind.String()
}

// ignored reports whether a refused write of a push is answered with OK: it was stale, or it claimed a leftover.
func (c *conn) ignored(w *mbox.Write, v mbox.Verdict) bool {
	switch {
	case c.push == nil || c.push.script:
		return false
	case v.Outcome == mbox.Changed, w.Kind == mbox.MarkPresent && v.Outcome == mbox.NotExist:
		c.push.stale++
		return true
	case w.Kind != mbox.Activate || v.Outcome != mbox.Conflict && v.Outcome != mbox.InTransfer:
		return false
	}
	left, known := c.srv.cfg.Directory.View().(LeftoverView)
	if !known || !left.Leftover(w.Name, c.current(w.Location.Server())) {
		return false
	}
	c.push.left++
	return true
}

// reportPush calls Config.Pushed, and returns true if a round decides on the push's DELETEs. A round asks the backend that
// frontends use, while the push may come from a clone.
func (c *conn) reportPush(p *push, complete bool) bool {
	if c.srv.cfg.Pushed == nil || p.script || c.role == Reader || len(c.bound) > 0 && !slices.Contains(c.bound, c.syncing) {
		return false
	}
	var listed uint64
	if complete {
		listed = c.listed
	}
	return c.srv.cfg.Pushed(c.srv.ctx, c.syncing, listed, len(p.lacking) > 0)
}

// endPush hands the DELETEs of a push to a round or, failing that, to the brake. complete says that the push ended with LOGOUT.
func (c *conn) endPush(complete bool) {
	p := c.push
	if p == nil {
		return
	}
	marksOnly := !complete || len(p.lacking) > 0 && c.isUnverified()
	c.push = nil
	log := c.log.With("user", c.session.Identity)
	if p.stale > 0 {
		log.Info("push: writes dropped because the mailboxes changed while it ran", "backend", c.syncing, "writes", p.stale)
	}
	if p.left > 0 {
		log.Info("push: the backend keeps stale copies of mailboxes that are elsewhere now", "backend", c.syncing, "mailboxes", p.left)
	}
	if p.unverified {
		log.Info("push: its names and rights are left to reconciliation, because the backend may have been restored from a backup", "backend", c.syncing)
	}
	if c.reportPush(p, complete) {
		return
	}
	by := c.session
	by.ID = mbox.PushSession + by.ID
	lacking := map[mbox.Server][]mbox.Entry{}
	for _, name := range slices.SortedFunc(maps.Keys(p.lacking), mbox.OrderDB.Compare) {
		e := p.lacking[name]
		lacking[e.Location.Server()] = append(lacking[e.Location.Server()], e)
	}
	for server, entries := range lacking {
		r, err := brake.Apply(c.srv.ctx, c.srv.cfg.Directory, brake.Report{Server: server, Lacking: entries, Partial: marksOnly, By: by})
		switch {
		case err != nil:
			log.Warn("push: the records of mailboxes that the backend lacks stay until its next push", "backend", server,
				"lacking", len(entries), "err", err)
		case r.Kept > 0:
			log.Error("a backend lacks mailboxes: their records are kept and their mail is deferred; check its volumes, then run murderctl doctor",
				"backend", server, "missing", r.Kept, "removed", r.Removed, "first", entries[0].Name)
		case r.Removed > 0:
			log.Info("push: records removed", "backend", server, "removed", r.Removed, "first", entries[0].Name)
		}
	}
}
