package move

import (
	"context"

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

func (m indexMap) Active(server mbox.Server) mbox.Server { return m.s.host.State().Active(server) }

func (m indexMap) Applied() uint64 { return m.s.host.State().Index() }

func (m indexMap) Written(ctx context.Context, at mbox.Server, after uint64) (written []mbox.Entry, err error) {
	if _, err := m.s.host.Barrier(ctx); err != nil {
		return nil, err
	}
	v, names := m.s.host.State(), map[mbox.Name]bool{}
	for after < v.Index() {
		var changes []mbox.Change
		if changes, after, err = m.s.host.Changes(ctx, after); err != nil {
			return nil, err
		}
		for _, c := range changes {
			if c.Location.Server() == at {
				names[c.Name] = true
			}
		}
	}
	for name := range names {
		// A query would wait for the user's XFER, and that move has just compared its IDs with all others.
		move, _ := v.MoveOf(name)
		if e, _ := v.Get(name); e.Location.Server() == at && !e.Transfer && !move.Held {
			written = append(written, e)
		}
	}
	return written, nil
}
