//go:build cyrus || sim

package operations

import (
	"fmt"
	"slices"
)

// watchedMove is a move to a backend with a replica, with the mail that the source had before it.
type watchedMove struct {
	user     *person
	target   guarantee
	messages []*message
}

// watchMove is called before a move. One that is already running may have passed its check of the replica.
func (s *site) watchMove(p *person, target *server) {
	source, replica := s.home(p.name), s.server(s.pairOf(target).Replica)
	if source == nil || source == target || replica == nil || !s.idle() {
		return
	}

	disk := source.onDisk()
	messages := slices.DeleteFunc(slices.Clone(s.messages), func(m *message) bool { return m.owner != p || !disk[m.id] })
	s.watched = &watchedMove{p, guarantee{target, replica}, messages}
}

// checkMove fails if the watched move has left mail with one copy. The loss of that disk would later excuse its own damage.
func (s *site) checkMove() {
	w := s.watched
	if w == nil {
		return
	}

	target, replica := w.target.backend, w.target.replica
	if s.anyLostData() || s.mapRestored || s.pairOf(target).Replica != replica.Server {
		s.watched = nil
		return
	}
	served := s.servedBy(target, s.records())
	if !slices.ContainsFunc(served, func(m *message) bool { return m.owner == w.user }) {
		return
	}

	s.watched = nil
	absent := target.lacks(w.messages) // the source has failed over without them
	due := slices.DeleteFunc(w.messages, func(m *message) bool { return !slices.Contains(served, m) || slices.Contains(absent, m) })
	if missing := replica.lacks(due); len(missing) > 0 {
		fail(outrun, fmt.Sprintf("%s is on %s, but %s lacks %s", w.user.name, target.Name, replica.Name, missing))
	}
}
