package fsm

import (
	"encoding/json"
	"slices"

	"murder/internal/mbox"
)

// SettingPairs lists the backends that have ever replicated to another, as JSON. The leader keeps it.
const SettingPairs = "replication-pairs"

type replicationPair struct {
	From mbox.Server `json:"from"`
	To   mbox.Server `json:"to"`
}

func decodePairs(setting string) (pairs []replicationPair) {
	if err := json.Unmarshal([]byte(setting), &pairs); err != nil {
		return nil // there are none
	}
	return pairs
}

// missedDeletion reports whether a server was the replica of the backend that has deleted a root. If replication had stopped, it
// still has that root when it becomes an ordinary backend.
func (v *View) missedDeletion(root mbox.Name, server mbox.Server) bool {
	t, deleted := v.Tombstone(root)
	return deleted && MoveRoot(root) == root && slices.Contains(decodePairs(v.Setting(SettingPairs)), replicationPair{t.Location.Server(), server})
}

// departFormerReplicas marks the copies of a deleted or renamed root on its backend's former replicas as leftovers. Those are
// ordinary backends, so a push or a round would bring it back from there, with its old access rights. From Version7 on, the
// backends that had it earlier count too.
func (m *Machine) departFormerReplicas(gone mbox.Entry, w MailboxWrite) {
	if m.clusterVersion < Version6 || MoveRoot(gone.Name) != gone.Name {
		return
	}

	stored, _ := m.settings.get(SettingPairs)
	pairs := decodePairs(stored.Value)
	holder := gone.Location.Server()
	predecessors := map[mbox.Server]bool{} // the holder may have taken over their mailboxes
	for _, p := range pairs {
		predecessors[p.From] = predecessors[p.From] || p.To == holder
	}

	for _, p := range pairs {
		heldEarlier := m.clusterVersion >= Version7 && p.To != holder && (predecessors[p.From] || m.departed(gone.Name, p.From))
		former, _ := m.backends.get(p.To)
		if (p.From == holder || heldEarlier) && former.ReplicaOf == "" && former.Fence == Unfenced {
			m.setDeparture(Departure{Name: gone.Name, Server: p.To, Index: m.index, Clock: m.clock, At: w.At})
		}
	}
}
