package fsm

import (
	"strings"

	"murder/internal/mbox"
)

// SettingSyncOff and a servername say that an operator has chosen SyncOff at Version7, which does not store PairPolicy.
const SettingSyncOff = "sync-off/"

func isSyncOffNote(s *Setting) bool { return strings.HasPrefix(s.Key, SettingSyncOff) }

// notedSyncOff returns the backends that now have the users of the servers with SettingSyncOff.
func notedSyncOff(settings rowReader[string, *Setting], currentName func(mbox.Server) mbox.Server, lookup backendLookup) (list []mbox.Server) {
	for _, s := range rowsWhere(settings, isSyncOffNote) {
		path := handovers(currentName(mbox.Server(s.Key[len(SettingSyncOff):])), true, lookup)
		list = append(list, path[len(path)-1])
	}
	return list
}

// adoptSyncOff moves those choices into the registry when Version8 begins.
func (m *Machine) adoptSyncOff() {
	for _, name := range notedSyncOff(&m.settings.rows, m.currentName, m.backends.rows.Get) {
		if b, ok := m.backends.get(name); ok && b.Fence == Unfenced {
			b.Policy.SyncChosen, b.Index = true, m.index
			m.setBackend(b)
		}
	}
	for _, s := range rowsWhere(&m.settings.rows, isSyncOffNote) {
		m.settings.delete(s.Key)
	}
}
