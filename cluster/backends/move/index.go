package move

import (
	"murder/fsm"
	"murder/internal/mbox"
)

// largeBackend is the number of mailboxes from which the listings of one move take longer than the rest of it.
const largeBackend = 2000

// indexMap is the map as a cyrussync.Index reads it.
type indexMap struct{ s *Service }

func (m indexMap) Large(server mbox.Server) bool {
	return m.s.host.State().Server(server).Active >= largeBackend
}

func (m indexMap) Names(root mbox.Name) []mbox.Name {
	return namesOf(records(m.s.host.State(), m.s.namespace(), root))
}

func (m indexMap) Place(name mbox.Name) (root mbox.Name, at mbox.Server) {
	e, _ := m.s.host.State().Get(name)
	return fsm.MoveRoot(name), e.Location.Server()
}
