package fsm

import "murder/internal/mbox"

// A backend that is restored from a backup can have an earlier person's inbox under a login name. MUPDATE carries no unique IDs,
// so the machine tracks which inbox names were reused, and the leader records and verifies the IDs of only those.

const (
	maxReuses = 250_000
	reuseTime = 400 * 24 * 3600 * second // covers yearly backups
)

// ReuseState is what is known about the present inbox of a name that has had another. The values are stored.
type ReuseState string

const (
	ReuseVacant     ReuseState = "vacant"     // there is no inbox
	ReuseNew        ReuseState = "new"        // its unique ID has not been read yet
	ReuseVerified   ReuseState = "verified"   // its backend had the recorded unique ID
	ReuseUnverified ReuseState = "unverified" // its backend has been down since
	ReuseReplaced   ReuseState = "replaced"   // its backend has an inbox with another unique ID
)

// expiringReuses are in the order in which a full table drops them. A replaced inbox stays blocked until an operator acts.
var expiringReuses = []ReuseState{ReuseVacant, ReuseNew, ReuseVerified, ReuseUnverified}

// InboxID identifies an inbox. It is zero until it has been read.
type InboxID struct {
	UniqueID    string
	UIDValidity uint32
}

// Known reports whether the ID has been read.
func (id InboxID) Known() bool { return id.UniqueID != "" }

// Matches reports whether a backend's inbox is the recorded one. Cyrus 3.2 can give a deleted inbox's unique ID to the next one,
// which has a higher UIDVALIDITY (mboxlist.c, mboxlist_createmailbox_opts). So has one that reconstruct has rebuilt.
func (id InboxID) Matches(found InboxID) bool {
	return found.UniqueID == id.UniqueID && found.UIDValidity >= id.UIDValidity
}

// Reuse tracks the name of an inbox that was deleted or renamed.
type Reuse struct {
	Name  mbox.Name
	State ReuseState
	ID    InboxID // of the present inbox
	Index uint64  // of the last change
	Clock uint64  // when the earlier inbox left the name
}

// UpdateReuses sets State and ID. It skips each row whose Index is outdated.
type UpdateReuses struct{ Rows []Reuse }

const kindUpdateReuses kind = 95

func (UpdateReuses) kind() kind { return kindUpdateReuses }

func (m *Machine) updateReuses(c UpdateReuses) {
	for _, next := range c.Rows {
		if r, ok := m.reuses.get(next.Name); ok && r.Index == next.Index {
			r.ID = next.ID
			m.changeReuse(r, next.State)
		}
	}
}

// inboxRemoved keeps the ID, because the name can come back without a new mailbox: from a backup, or after a failed rename.
func (m *Machine) inboxRemoved(cur mbox.Entry) {
	if cur.State == mbox.Active || cur.Transfer {
		r, _ := m.reuses.get(cur.Name)
		m.trackReuse(cur.Name, ReuseVacant, r.ID)
	}
}

// inboxReserved runs when a backend gives a name another mailbox. cur is active if Cyrus has not reported the deletion.
func (m *Machine) inboxReserved(cur mbox.Entry) {
	r, _ := m.reuses.get(cur.Name)
	switch {
	case cur.State == mbox.Active:
		m.trackReuse(cur.Name, ReuseNew, InboxID{})
	case r.ID.Known():
		m.trackReuse(cur.Name, ReuseVacant, InboxID{})
	}
}

func (m *Machine) inboxActivated(cur mbox.Entry) {
	r, _ := m.reuses.get(cur.Name)
	switch {
	case r.State == ReuseVacant && !r.ID.Known():
		m.changeReuse(r, ReuseNew)
	case r.State == ReuseVacant, cur.Missing:
		m.verifyAgain(cur.Name)
	}
}

// verifyAgain blocks an inbox whose record may now point to another copy.
func (m *Machine) verifyAgain(name mbox.Name) {
	if r, _ := m.reuses.get(name); r.ID.Known() {
		m.changeReuse(r, ReuseUnverified)
	}
}

// inboxFailedOver unblocks an inbox, because a failover begins by comparing the replica's IDs. That does not cover a missing
// one, which a return has copied from the old server.
func (m *Machine) inboxFailedOver(cur mbox.Entry) {
	if r, _ := m.reuses.get(cur.Name); r.ID.Known() && !cur.Missing {
		m.changeReuse(r, ReuseVerified)
	}
}

func (m *Machine) trackReuse(name mbox.Name, state ReuseState, id InboxID) {
	if m.clusterVersion < Version6 || !name.IsInbox() {
		return
	}

	m.changeReuse(Reuse{Name: name, ID: id, Clock: m.clock}, state)
	if m.reuses.len() > maxReuses {
		m.expireReuses()
	}
}

func (m *Machine) changeReuse(r Reuse, state ReuseState) {
	r.State, r.Index = state, m.index
	m.setReuse(r)
}

func (m *Machine) setReuse(r Reuse) {
	m.dropReuse(r.Name)
	m.reuses.set(r.Name, r)
	m.reuseStates.Set(r.key())
}

func (m *Machine) dropReuse(name mbox.Name) {
	r, dropped := m.reuses.delete(name)
	if dropped {
		m.reuseStates.Delete(r.key())
	}
}

func (r Reuse) key() indexKey { return indexKey{s: string(r.State), n: r.Clock, t: string(r.Name)} }

func (m *Machine) expireReuses() {
	var expired []mbox.Name
	for _, state := range expiringReuses {
		m.reuseStates.Ascend(indexKey{s: string(state)}, func(k indexKey) bool {
			drop := k.s == string(state) && (m.clock >= k.n+reuseTime || m.reuses.len()-len(expired) > maxReuses)
			if drop {
				expired = append(expired, mbox.Name(k.t))
			}
			return drop
		})
	}

	for _, name := range expired {
		m.dropReuse(name)
	}
}

// Reuse returns the row of an inbox's name, if it is tracked.
func (v *View) Reuse(inbox mbox.Name) (Reuse, bool) { return getRow(v.reuses, inbox) }

// ReusesAt returns the rows in the given states whose inbox is active on a server, and not missing.
func (v *View) ReusesAt(server mbox.Server, states ...ReuseState) (rows []Reuse) {
	for _, state := range states {
		v.reuseStates.Ascend(indexKey{s: string(state)}, func(k indexKey) bool {
			if k.s != string(state) {
				return false
			}
			if e, _ := v.Get(mbox.Name(k.t)); e.State == mbox.Active && !e.Missing && e.Location.Server() == server {
				r, _ := v.Reuse(e.Name)
				rows = append(rows, r)
			}
			return true
		})
	}
	return rows
}

// OwnerInDoubt reports whether a mailbox may belong to an earlier owner of its login name. Without automatic reconciliation,
// nothing would verify an inbox, so only a replaced one counts.
func (v *View) OwnerInDoubt(n mbox.Name) bool {
	if v.reuses.Len() == 0 {
		return false
	}

	r, _ := v.Reuse(MoveRoot(n))
	return r.State == ReuseReplaced || r.State == ReuseUnverified && v.Reconciled()
}

func appendReuse(dst []byte, r Reuse) []byte {
	dst = appendString(appendString(appendString(dst, r.Name), r.State), r.ID.UniqueID)
	dst = appendUint(dst, uint64(r.ID.UIDValidity))
	return appendUint(appendUint(dst, r.Index), r.Clock)
}

func readReuse(r *reader) Reuse {
	return Reuse{Name: mbox.Name(r.string()), State: ReuseState(r.string()), ID: InboxID{r.string(), r.uint32()}, Index: r.uint(), Clock: r.uint()}
}
