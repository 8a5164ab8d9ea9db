package fsm

import "murder/internal/mbox"

// MarkMailbox sets or clears Entry.Missing: its Kind is mbox.MarkMissing or mbox.MarkPresent. Needs cluster version 4.
//
// It is not a MailboxWrite, because an old MUPDATE master that still decides those knows no such mark.
type MarkMailbox MailboxWrite

// CommandFor returns the command that carries a write; at is the proposer's wall clock in Unix seconds.
func CommandFor(w mbox.Write, at int64) Command {
	if w.Kind.IsMark() {
		return MarkMailbox{Write: w, At: at}
	}
	return MailboxWrite{Write: w, At: at}
}

// mark changes the record like any other write, so that change feeds see it and older conditions on it fail.
func (m *Machine) mark(c MarkMailbox) mbox.Verdict {
	it, ok := m.mail.get(c.Name)
	if !ok {
		return mbox.Verdict{Outcome: mbox.NotExist}
	}
	cur := it.entry()
	next, kind := cur, EventFound
	if next.Missing = c.Kind == mbox.MarkMissing; next.Missing {
		kind = EventMissing
	}
	switch {
	case cur.Index != c.IfIndex:
		return mbox.Verdict{Outcome: mbox.Changed, Holder: cur.Location}
	case cur.State != mbox.Active:
		return mbox.Verdict{Outcome: mbox.NotActive, Holder: cur.Location}
	case !next.Missing && m.restoring(c.Name):
		return mbox.Verdict{Outcome: mbox.Changed, Holder: cur.Location}
	case next != cur:
		m.put(cur, next)
		m.event(kind, MailboxWrite(c), cur.Location, cur.Location)
	}
	return mbox.Verdict{}
}

// Count returns how many records a server has, and how many of them are missing.
func (v *View) Count(server mbox.Server) (records, missing int) {
	c := v.Server(server)
	return c.Active + c.Reserved, c.Missing
}

// AscendMissing walks the missing mailboxes of all servers in mbox.OrderDB. It costs nothing if there are none.
func (v *View) AscendMissing(yield func(mbox.Entry) bool) {
	left := 0
	for _, c := range v.servers {
		left += c.Missing
	}
	v.mailboxes.Scan(func(it item) bool {
		if !it.missing {
			return left > 0
		}
		left--
		return yield(it.entry())
	})
}

// InDeletedTree reports whether a name is that of a deleted mailbox that awaits expiry.
func (v *View) InDeletedTree(n mbox.Name) bool {
	return inDeletedTree(n, v.Setting(SettingDeletedPrefix))
}

// DeletedAt returns the log index at which a name was deleted, 0 if it has no tombstone.
func (v *View) DeletedAt(n mbox.Name) uint64 {
	t, _ := v.Tombstone(n)
	return t.Deleted
}
