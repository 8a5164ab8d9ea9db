package fsm

import (
	"slices"
	"strings"

	"murder/internal/mbox"
)

// Which copies of a mailbox are leftovers. A backend whose list has a name that the map puts elsewhere
// claims it (Cyrus: ctl_mboxlist -m). That is no conflict if its copy is known to be stale; in every
// other case two mailboxes may have met under one name.

func departureKey(n mbox.Name, s mbox.Server) string { return string(n) + "\x00" + string(s) }

// depart notes that what server still has of a mailbox is a leftover, "" for every server but the holder.
func (m *Machine) depart(w MailboxWrite, server mbox.Server) {
	m.setDeparture(Departure{Name: w.Name, Server: server, Index: m.index, Clock: m.clock, At: w.At})
}

func (m *Machine) setDeparture(d Departure) {
	m.dropDeparture(d.Name, d.Server)
	if m.departures.len() >= maxDepartures {
		oldest, _ := m.departureAge.Min()
		m.forgetDeparture(oldest.t)
	}
	key := departureKey(d.Name, d.Server)
	m.departures.set(key, d)
	m.departureAge.Set(indexKey{n: d.Index, t: key})
}

func (m *Machine) dropDeparture(n mbox.Name, server mbox.Server) {
	if m.departures.len() > 0 {
		m.forgetDeparture(departureKey(n, server))
	}
}

func (m *Machine) dropDepartures(n mbox.Name) {
	var keys []string
	m.departures.rows.Ascend(departureKey(n, ""), func(key string, d *Departure) bool {
		if d.Name == n {
			keys = append(keys, key)
		}
		return d.Name == n
	})
	for _, key := range keys {
		m.forgetDeparture(key)
	}
}

// witnessed reports whether a backend has deleted or renamed the mailbox, as opposed to having lost it.
func (t Tombstone) witnessed() bool { return t.ByBackend() && !mbox.Unwitnessed(t.Session) }

func (m *Machine) forgetDeparture(key string) {
	if d, ok := m.departures.delete(key); ok {
		m.departureAge.Delete(indexKey{n: d.Index, t: key})
	}
}

func (m *Machine) departed(n mbox.Name, server mbox.Server) bool {
	_, left := m.departures.get(departureKey(n, server))
	if !left {
		_, left = m.departures.get(departureKey(n, ""))
	}
	return left
}

// Leftover reports whether what server has of a mailbox, if anything, is known not to be the mailbox: it
// was moved away from there, or an operator has decided against that copy, or it came from a move that
// its source has given up.
func (v *View) Leftover(n mbox.Name, server mbox.Server) bool {
	_, left := v.departures.Get(departureKey(n, server))
	if !left {
		_, left = v.departures.Get(departureKey(n, ""))
	}
	return left
}

// DeletedElsewhere reports whether server's copy of a name that the map lacks is a leftover of a mailbox, or of a user, that has
// since been deleted or renamed on another backend. In the map it would bring back old mail with old access rights.
func (v *View) DeletedElsewhere(n mbox.Name, server mbox.Server) bool {
	if root, _ := v.Get(MoveRoot(n)); root.Location.Server() == server {
		return false
	}
	deleted := func(name mbox.Name) bool {
		if _, exists := v.Get(name); exists || !v.Leftover(name, server) && !v.missedDeletion(name, server) {
			return false
		}
		if t, ok := v.Tombstone(name); ok { // a record that was removed because the mailbox was lost may get its last copy
			return t.witnessed()
		}
		return v.Setting(SettingIncomplete) == ""
	}
	_, exists := v.Get(n)
	return !exists && (deleted(n) || deleted(MoveRoot(n)))
}

// Departures walks them by name and server.
func (v *View) Departures(yield func(Departure) bool) { eachRow(v.departures, yield) }

// mayBeReplicasDelete reports whether the DELETE of a moved inbox may come from the replica of the backend that it has left.
// That replica reports the deletion of its copy (Cyrus: sync_support.c, do_unuser, is never local), and with a shared identity
// nothing shows who has sent a DELETE. Reconciliation asks the holder; without it the user's mail would bounce.
func (m *Machine) mayBeReplicasDelete(w MailboxWrite, cur mbox.Entry) bool {
	if m.clusterVersion < Version5 || cur.State != mbox.Active || !cur.Name.IsInbox() || w.By.Flags&mbox.Sync != 0 ||
		len(w.By.Servers) == 1 || !(Tombstone{Entry: cur, Session: w.By.ID}).ByBackend() {
		return false
	}
	if checked, _ := m.settings.get(SettingChecked); checked.Value != "" {
		return false
	}
	return len(rowsWhere(&m.backends.rows, func(b *Backend) bool {
		_, left := m.departures.get(departureKey(cur.Name, b.ReplicaOf))
		return b.ReplicaOf != "" && left && (len(w.By.Servers) == 0 || slices.Contains(w.By.Servers, b.Name))
	})) > 0
}

// keepUser marks an inbox as missing, which defers its mail until the holder confirms it. So it does with the folders that
// have just been deleted: Cyrus deletes the inbox last (sync_support.c, sync_apply_unuser).
func (m *Machine) keepUser(w MailboxWrite, inbox mbox.Entry) {
	records, prefix := []mbox.Entry{inbox}, inbox.Name+"."
	m.tombstones.rows.Ascend(prefix, func(name mbox.Name, t *Tombstone) bool {
		if !strings.HasPrefix(string(name), string(prefix)) {
			return false
		}
		if _, exists := m.mail.get(name); !exists && t.ByBackend() && t.Location.Server() == inbox.Location.Server() && m.clock < t.Clock+userDeletionTime {
			records = append(records, t.Entry)
		}
		return true
	})
	for _, e := range records {
		cur := mbox.Entry{Name: e.Name}
		if e.Name == inbox.Name {
			cur = inbox
		}
		e.Missing, w.Name = true, e.Name
		m.put(cur, e)
		m.event(EventMissing, w, e.Location, e.Location)
	}
}
