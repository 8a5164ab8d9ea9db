package fsm

import (
	"slices"
	"strings"

	"murder/internal/mbox"
)

// Serving returns the backend that has taken a server's place in one or more completed failovers, or else the server itself.
func (v *View) Serving(server mbox.Server) mbox.Server { return serving(server, v.backends.Get) }

func serving(server mbox.Server, lookup backendLookup) mbox.Server {
	path := handovers(server, false, lookup)
	return path[len(path)-1]
}

// handovers returns a server, and those that have taken its place one after another. With viaReplicas, that includes the backend
// of a replica: a rejoin or a switchover leaves no other record.
func handovers(server mbox.Server, viaReplicas bool, lookup backendLookup) []mbox.Server {
	path := []mbox.Server{server}
	for range maxBackends { // a cycle needs a registry that was restored from a backup, but must not hang the machine
		p, _ := standbyPair(server, lookup)
		handedOver := p.Replaced() || viaReplicas && p.State == PairReplica
		if !handedOver || p.Partner == "" {
			break
		}
		server = p.Partner
		path = append(path, server)
	}
	return path
}

// MoveEnd returns the backend that a move uses now in place of the source or target that it was submitted with.
func (v *View) MoveEnd(submitted mbox.Server) mbox.Server {
	return moveEnd(v.CurrentName(submitted), v.clusterVersion, v.backends.Get)
}

// MovePath returns the servers whose records lead from a submitted source or target to its MoveEnd, including both.
func (v *View) MovePath(submitted mbox.Server) []mbox.Server {
	return movePath(v.CurrentName(submitted), v.clusterVersion, v.backends.Get)
}

// MoveDependsOn reports whether a server is on the MovePath of a move's source or target.
func (v *View) MoveDependsOn(m Move, server mbox.Server) bool {
	return slices.Contains(v.MovePath(m.From), server) || slices.Contains(v.MovePath(m.To), server)
}

func movePath(server mbox.Server, clusterVersion uint32, lookup backendLookup) []mbox.Server {
	return handovers(server, clusterVersion >= Version6, lookup)
}

func moveEnd(server mbox.Server, clusterVersion uint32, lookup backendLookup) mbox.Server {
	path := movePath(server, clusterVersion, lookup)
	return path[len(path)-1]
}

// copyHolder returns the backend that has the copy of a move to a target.
func copyHolder(target mbox.Server, clusterVersion uint32, lookup backendLookup) mbox.Server {
	if clusterVersion < Version5 || target == "" {
		return target
	}
	return moveEnd(target, clusterVersion, lookup)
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
