package fsm

import (
	"strings"

	"murder/internal/mbox"
)

// Serving returns the backend that has taken a server's place in one or more completed failovers, or else the server itself.
func (v *View) Serving(server mbox.Server) mbox.Server { return serving(server, v.backends.Get) }

func serving(server mbox.Server, record func(mbox.Server) (*Backend, bool)) mbox.Server {
	for range maxBackends { // a cycle needs a registry that was restored from a backup, but must not hang the machine
		b, registered := record(server)
		if !registered || b.Fence == Unfenced || b.Successor == "" {
			break
		}
		if next, ok := record(b.Successor); ok && next.ReplicaOf == server {
			break
		}
		server = b.Successor
	}
	return server
}

// copyHolder returns the backend that has the copy of a move to a target: after a failover the move continues with the successor.
func copyHolder(target mbox.Server, clusterVersion uint32, record func(mbox.Server) (*Backend, bool)) mbox.Server {
	if clusterVersion < Version5 || target == "" {
		return target
	}
	return serving(target, record)
}

// extendsCopy reports whether the target of a move announces a new folder of a user who is still on the source. Cyrus creates
// the missing parents of a copied folder, and registers them in spite of LOCAL_MAILBOX (mboxlist.c, mboxlist_update_intermediaries).
func (m *Machine) extendsCopy(w MailboxWrite, cur mbox.Entry) bool {
	if m.clusterVersion < Version5 || cur.State != mbox.Absent || w.Kind != mbox.Reserve && w.Kind != mbox.Activate ||
		strings.HasPrefix(w.By.ID, mbox.RepairSession) {
		return false
	}
	target := m.moveTarget(w.Name)
	if target == "" || target != w.Location.Server() {
		return false
	}
	root, ok := m.mail.get(MoveRoot(w.Name))
	return ok && root.entry().State == mbox.Active && root.location.Server() != target
}
