//go:build cyrus

package operations

import (
	"fmt"
	"slices"
)

// This file has what the model expects of synchronous replication.

// protect sets the mode of backends, and waits until it has taken effect.
func (s *site) protect(mode string, backends ...*server) {
	for _, n := range backends {
		s.mustOperate("backend", "replica", "sync", n.Server, mode)
	}
	s.awaitProtected(backends...)
}

func (s *site) awaitProtected(backends ...*server) {
	for _, n := range backends {
		if !await(resumeLimit, func() bool { return s.pairOf(n).Protected }) {
			fail(stopped, fmt.Sprintf("%s does not become protected: %+v", n.Name, s.pairOf(n)))
		}
	}
}

// pairOf returns the line of a backend in use. It is empty if there is none.
func (s *site) pairOf(n *server) pair {
	for _, p := range s.pairs() {
		if n != nil && p.Backend == n.Server && p.State == "active" {
			return p
		}
	}
	return pair{}
}

// guarantee names the servers that must both have a message. The zero value guarantees nothing. Without a replica, no
// message may be acknowledged.
type guarantee struct{ backend, replica *server }

func (g guarantee) swapped() guarantee { return guarantee{g.replica, g.backend} }

// guaranteeFor returns what require guarantees for a user's next message.
func (s *site) guaranteeFor(p *person) guarantee {
	if !s.config.requiresSync() {
		return guarantee{}
	}

	home := s.home(p.name)
	if line := s.pairOf(home); line.Sync == "require" {
		return guarantee{home, s.server(line.Replica)}
	}
	return guarantee{}
}

// acknowledge promises a message to its owner. before is the guarantee from before it was sent.
func (s *site) acknowledge(m *message, before guarantee) {
	m.promise = visible
	if before.backend == nil {
		return
	}

	replicated := before.replica != nil && before.replica.onDisk()[m.id]
	if s.guaranteeFor(m.owner) != before { // a move or a rejoin has finished meanwhile
		return
	}
	if !replicated {
		fail(early, fmt.Sprintf("%s is only on %s", m, before.backend.Name))
	}
	m.guarantee = before
}

// reviewGuarantees follows a switchover. It ends the guarantees of users who have left their pair, or whose pair has ended.
func (s *site) reviewGuarantees() {
	if !s.config.requiresSync() {
		return
	}

	records, pairs := s.records(), s.pairs()
	for _, m := range s.messages {
		var now guarantee
		for _, p := range pairs {
			if p.State == "active" && p.Backend == records[s.internalName(m.owner.name)].server {
				now = guarantee{s.server(p.Backend), s.server(p.Replica)}
			}
		}
		if m.guarantee != now && m.guarantee != now.swapped() {
			now = guarantee{}
		}
		m.guarantee = now
	}
}

// endGuarantees is for a replica that loses its disk. Until it has a new copy, a second fault can destroy mail.
func (s *site) endGuarantees(replica *server) {
	for _, m := range s.messages {
		if m.guarantee.replica == replica {
			m.guarantee = guarantee{}
		}
	}
}

// changeRoles runs a failover or a switchover. The replica must then have the pair's mode, and show each guaranteed message
// without the old server's help.
func (s *site) changeRoles(n *server, args ...string) {
	if !s.config.requiresSync() {
		s.operate(args...)
		return
	}

	s.reviewGuarantees()
	before := s.pairOf(n)
	successor := s.server(before.Replica)
	if ok := s.operate(args...); !ok || successor == nil {
		return
	}

	if mode := s.pairOf(successor).Sync; mode != before.Sync {
		fail(early, fmt.Sprintf("%s had the mode %q, and its successor has %q", n.Name, before.Sync, mode))
	}
	// After a restore, the map can lack folders until the operator has repaired it.
	if s.mapRestored || n.servedOldData || len(s.blocked()) > 0 || s.faults[successor.Name] != nil {
		return
	}
	for _, p := range s.everyone() {
		if !s.locked[p.name] && s.home(p.name) == successor {
			s.awaitGuaranteed(p, guarantee{n, successor})
		}
	}
}

func (s *site) awaitGuaranteed(p *person, g guarantee) {
	var missing []*message
	complete := await(resumeLimit, func() bool {
		missing = slices.DeleteFunc(s.misses(p), func(m *message) bool { return m.guarantee != g })
		return len(missing) == 0 || s.home(p.name) != g.replica
	})
	if !complete {
		fail(early, fmt.Sprintf("%s does not see %s on %s", p.name, missing, g.replica.Name))
	}
}
