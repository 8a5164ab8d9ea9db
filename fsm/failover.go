package fsm

import (
	"slices"
	"strings"

	"murder/internal/mbox"
)

// Fence says whether a backend has been taken out of service by a failover. The values are stored.
type Fence uint8

// The fence states. Frontends connect only to an unfenced backend.
const (
	Unfenced Fence = iota
	Fenced         // it may neither log in to MUPDATE nor write
	Returned       // it may start again, but all that it has are copies
	// fencedAndRemoved marks what RemoveBackend keeps of a backend that has failed over. No View returns it.
	fencedAndRemoved
)

// FailOver points records from a fenced backend to its successor, in one step. They keep their partition and ACL. Names
// that are no longer on From are skipped, so it may be repeated.
//
// From cluster version 5 on, To may instead be a backend that has returned. It gets only missing records, which stay missing: they
// are then as if its replica had never had them.
type FailOver struct {
	From, To mbox.Server
	Names    []mbox.Name
}

const kindFailOver kind = 70

func (FailOver) kind() kind { return kindFailOver }

// failOver adds no history: one line for each mailbox would displace all others.
func (m *Machine) failOver(c FailOver) Result {
	back := m.clusterVersion >= Version5 && fenceOf(m.backends.rows.Get(c.To)) == Returned
	if !back && (fenceOf(m.backends.rows.Get(c.From)) == Unfenced || fenceOf(m.backends.rows.Get(c.To)) != Unfenced) {
		return Result{Refusal: RefusedChanged, Detail: string(c.From) + " must be fenced, and " + string(c.To) + " must not"}
	}
	// A return copies from the old server. Its push may have cleared the record's missing mark by then.
	byReturn := m.clusterVersion >= Version7 && fenceOf(m.backends.rows.Get(c.From)) == Returned
	for _, name := range c.Names {
		it, ok := m.mail.get(name)
		if !ok || it.location.Server() != c.From || back && !it.missing || m.restoring(name) {
			continue
		}
		cur := it.entry()
		next := mbox.Entry{Name: cur.Name, Location: cur.Location, ACL: cur.ACL, State: mbox.Active, Missing: back}
		if hold, _ := m.holds.get(name); cur.Transfer {
			next.Location, next.ACL = hold.Location, hold.ACL
		} else if cur.State != mbox.Active {
			continue
		}
		next.Location = relocated(next.Location, next.Location.Server(), c.To)
		m.put(cur, next)
		if byReturn {
			m.verifyAgain(name)
		} else {
			m.inboxFailedOver(cur)
		}
	}
	return Result{}
}

// unfencesTooLate reports whether a record would give up a failover in which users have already switched.
func (m *Machine) unfencesTooLate(b Backend) bool {
	old, _ := m.backends.get(b.Name)
	successor, _ := m.backends.get(old.Successor)
	_, holds := m.mail.find(old.Successor)
	return m.clusterVersion >= Version8 && old.Fence == Fenced && b.Fence == Unfenced && successor.ReplicaOf == b.Name && holds
}

func fenceOf(b *Backend, registered bool) Fence {
	if !registered {
		return Unfenced
	}
	if b.Fence == fencedAndRemoved {
		return Fenced
	}
	return b.Fence
}

// Standby reports whether the backend has only copies of other backends' mailboxes.
func (b Backend) Standby() bool { return b.ReplicaOf != "" || b.Fence != Unfenced }

// Fenced reports whether frontends must not connect to a backend.
func (v *View) Fenced(server mbox.Server) bool { return fenceOf(v.backends.Get(server)) != Unfenced }

// LockedOut reports whether a backend must not use MUPDATE.
func (v *View) LockedOut(server mbox.Server) bool { return fenceOf(v.backends.Get(server)) == Fenced }

// Standby reports whether a backend is a replica or fenced. It gets no mailboxes, and is not compared with the map.
func (v *View) Standby(server mbox.Server) bool {
	b, ok := v.backends.Get(server)
	return ok && b.Standby()
}

// ExpectedCopy reports whether a server is meant to have a copy of a mailbox that it does not hold.
func (v *View) ExpectedCopy(n mbox.Name, server mbox.Server) bool {
	return v.Standby(server) || server != "" && v.MoveTarget(n) == server
}

// guardCopies decides a write that is about a copy. It reports false for any other write.
//
// What a copy's server says is answered with OK and changes nothing. Cyrus: after NO, ctl_mboxlist -m can exit, and
// replication fails when it changes an ACL (mboxlist.c, mboxlist_sync_setacls).
func (m *Machine) guardCopies(w MailboxWrite, cur mbox.Entry) (v mbox.Verdict, decided bool) {
	server, holder := w.Location.Server(), cur.Location.Server()
	if w.Kind == mbox.Remove || w.By.ID == mbox.RestoreSession {
		return v, false
	}
	if w.Kind == mbox.Delete { // it has no location
		if server = holder; len(w.By.Servers) > 0 && !slices.Contains(w.By.Servers, holder) {
			server = w.By.Servers[0]
		}
	}
	push := w.By.Flags&mbox.Sync != 0
	deliberate := strings.HasPrefix(w.By.ID, mbox.RepairSession) // by an operator, or by the move itself
	b, registered := m.backends.rows.Get(server)
	switch {
	case registered && b.Standby():
		// While a failover runs, the replica's users already create and change mailboxes.
		promoted := b.Fence == Unfenced && fenceOf(m.backends.rows.Get(b.ReplicaOf)) != Unfenced
		if promoted && (server == holder || cur.State == mbox.Absent && !push) {
			return v, false
		}
		if fenceOf(b, true) == Fenced || deliberate || w.Kind == mbox.Deactivate {
			v = mbox.Verdict{Outcome: mbox.Conflict, Holder: cur.Location}
		}
		return v, true
	case w.Kind == mbox.Activate && cur.Transfer && !deliberate && server == holder && m.beingMoved(w) && m.moveTarget(w.Name) != "":
		// Cyrus from 3.6.3 and 3.8.1 on activates each annotated folder during its XFER, on another session
		// (mboxlist_update_foldermodseq). That must not end the transfer before the target takes over. If it was a rollback after a
		// reconnect, the move repeats it.
		return v, true
	case w.Kind == mbox.Activate && cur.Transfer && !deliberate && !push && server == holder && m.beingMoved(w) && m.clusterVersion >= Version5:
		// The same during an XFER by hand, where nobody repeats a rollback: see undoTransfer.
		hold, _ := m.holds.get(w.Name)
		hold.Reactivated = true
		m.setHold(hold)
		return v, true
	case m.extendsCopy(w, cur):
		return v, true
	case w.Kind != mbox.Activate || deliberate || server == holder || server == "" || cur.Missing || m.moveTarget(w.Name) != server:
		return v, false
	case cur.Transfer: // XFER's own takeover, or the push of a target that has the only copy left
		hold, _ := m.holds.get(w.Name)
		return v, push && !hold.SourceDropped
	}
	return v, true
}

// undoTransfer applies the ACTIVATE that guardCopies has put off, once the transfer's session has ended without a claim of
// the target: it was a rollback.
func (m *Machine) undoTransfer(h Hold, w MailboxWrite) {
	it, ok := m.mail.get(h.Name)
	if !ok || !h.Reactivated || h.SourceDropped {
		return
	}
	m.put(it.entry(), mbox.Entry{Name: h.Name, Location: h.Location, ACL: h.ACL, State: mbox.Active})
	w.Name = h.Name
	m.event(EventActivated, w, h.Location, it.location)
}
