package fsm

import (
	"cmp"

	"murder/internal/mbox"
)

// renameBackend takes time in proportion to the backend's mailboxes. It is one step all the same: a user whose folders
// had two servernames could not rename them.
func (m *Machine) renameBackend(c RenameBackend) Result {
	c.Backend = m.gateBackend(c.Backend)
	from, to := c.Old, c.Backend.Name
	if old, _ := m.backends.get(from); old.Index != c.OldIndex {
		return Result{Refusal: RefusedChanged, Detail: string(from)}
	}
	if _, former := m.backendNames.Get(backendKey(keyFormerName, from)); former || from == "" || from == to {
		return Result{Refusal: RefusedDuplicate, Detail: string(to)}
	}
	if r := m.checkBackend(c.Backend, from); r.Refusal != NotRefused {
		return r
	}
	c.Backend.Index = m.index
	m.dropBackend(from)
	m.setBackend(c.Backend)
	m.disinherit(from)
	m.disinherit(to)
	if login, ok := m.settings.delete(SettingBackend + string(from)); ok {
		login.Key, login.Index = SettingBackend+string(to), m.index
		m.settings.set(login.Key, login)
	}
	m.relocateMailboxes(from, to)
	m.relocateRegisters(from, to)
	m.alignProtections()
	return Result{}
}

// relocated returns l with another server if it is on from. The partition, or its absence, stays.
func relocated(l mbox.Location, from, to mbox.Server) mbox.Location {
	if l.Server() != from {
		return l
	}
	return mbox.Location(to) + l[len(from):]
}

// relocateMailboxes adds no history: one line for each mailbox would displace all others.
func (m *Machine) relocateMailboxes(from, to mbox.Server) {
	locations := map[mbox.Location]mbox.Location{}
	m.mail.tree.Copy().Scan(func(it item) bool {
		if it.count.Server != from {
			return true
		}
		e := it.entry()
		if locations[it.location] == "" {
			locations[it.location] = relocated(it.location, from, to)
		}
		e.Location, e.Index = locations[it.location], m.index
		m.mail.set(e)
		m.changes = append(m.changes, mbox.Change{Entry: e, Old: it.location})
		return true
	})
}

func (m *Machine) relocateRegisters(from, to mbox.Server) {
	current := func(s mbox.Server) mbox.Server {
		if s == from {
			return to
		}
		return s
	}
	for _, h := range rowsWhere(&m.holds.rows, func(h *Hold) bool { return h.Location.Server() == from }) {
		h.Location = relocated(h.Location, from, to)
		m.setHold(h)
	}
	for _, t := range rowsWhere(&m.tombstones.rows, func(t *Tombstone) bool { return t.Location.Server() == from }) {
		t.Location = relocated(t.Location, from, to)
		m.tombstones.set(t.Name, t)
	}
	// Claims and leftovers between the two names were about one and the same copy.
	for _, c := range rowsWhere(&m.conflicts.rows, func(c *Conflict) bool { return c.Holder == from || c.Claimant == from }) {
		m.conflicts.delete(conflictKey(c.Name, c.Claimant))
		c.Holder, c.Claimant, c.Claim = current(c.Holder), current(c.Claimant), relocated(c.Claim, from, to)
		if c.Holder != c.Claimant {
			m.conflicts.set(conflictKey(c.Name, c.Claimant), c)
		}
	}
	for _, d := range rowsWhere(&m.departures.rows, func(d *Departure) bool { return current(d.Server) == to }) {
		m.dropDeparture(d.Name, d.Server)
		if it, ok := m.mail.get(d.Name); !ok || it.location.Server() != to {
			d.Server = to
			m.setDeparture(d)
		}
	}
}

func rowsWhere[K cmp.Ordered, V any](rows rowReader[K, *V], match func(*V) bool) (list []V) {
	rows.Scan(func(_ K, row *V) bool {
		if match(row) {
			list = append(list, *row)
		}
		return true
	})
	return list
}
