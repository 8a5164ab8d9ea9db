//go:build cyrus || sim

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

// terms are the synchronous pair that stores a user's mail, and its mode. The zero value stands for any other backend.
type terms struct {
	servers guarantee
	mode    string
}

func (s *site) termsFor(m *message) terms {
	if !s.config.synchronous() {
		return terms{}
	}

	records := s.records()
	home := s.server(records[s.unitOf(records, m)].server)
	if line := s.pairOf(home); line.synchronous() {
		return terms{guarantee{home, s.server(line.Replica)}, line.Sync}
	}
	return terms{}
}

// acknowledge promises a message to its owner. before are the terms from before it was sent. It reports whether prefer
// has acknowledged the message with one copy.
func (s *site) acknowledge(m *message, before terms) (oneCopy bool) {
	m.promise = visible
	if before == (terms{}) {
		return false
	}

	replicated := before.servers.replica != nil && before.servers.replica.onDisk()[m.id]
	if replicated && before.mode == "prefer" {
		return false
	}
	if s.termsFor(m) != before { // a move or a rejoin has finished meanwhile
		return false
	}
	if before.mode == "prefer" {
		return true
	}

	if !replicated {
		fail(early, fmt.Sprintf("%s is only on %s", m, before.servers.backend.Name))
	}
	m.guarantee = before.servers
	return false
}

func (s *site) acknowledgeDelivery(m *message, before terms) {
	if s.acknowledge(m, before) {
		m.unprotected = before.servers
	}
}

// reviewGuarantees follows a switchover. It ends the guarantees of users who have left their pair, or whose pair has ended.
func (s *site) reviewGuarantees() {
	if !s.config.synchronous() {
		return
	}

	records, pairs := s.records(), s.pairs()
	for _, m := range s.messages {
		var now guarantee
		for _, p := range pairs {
			if p.State == "active" && p.Backend == records[s.unitOf(records, m)].server {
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
		if m.unprotected.replica == replica { // it may have had the message
			m.unprotected = guarantee{}
		}
	}
}

// changeRoles runs a failover or a switchover, and returns its output if it has succeeded. The replica must then have the
// pair's mode, and show each guaranteed message without the old server's help.
func (s *site) changeRoles(n *server, args ...string) (screen string, ok bool) {
	if !s.config.synchronous() {
		return "", s.operate(args...)
	}

	s.reviewGuarantees()
	before := s.pairOf(n)
	successor := s.server(before.Replica)
	out, messages, ok := s.operateWithOutput(args...)
	if !ok || successor == nil {
		return "", false
	}

	if mode := s.pairOf(successor).Sync; mode != before.Sync {
		fail(early, fmt.Sprintf("%s had the mode %q, and its successor has %q", n.Name, before.Sync, mode))
	}
	if slices.Contains(args, "switch-over") {
		s.checkSuccessor(n, successor)
	}
	s.awaitShown(early, n, successor, func(m *message) bool { return m.guarantee == guarantee{n, successor} })
	return messages + out, true
}

// awaitShown fails with an invariant unless the users of a server's successor see the messages that are due.
func (s *site) awaitShown(invariant string, n, successor *server, due func(*message) bool) {
	// After a restore, the map can lack folders until the operator has repaired it.
	if s.mapRestored || n.servedOldData || len(s.blocked()) > 0 || s.faults[successor.Name] != nil {
		return
	}

	for _, p := range s.everyone() {
		if s.locked[p.name] || s.home(p.name) != successor {
			continue
		}

		var missing []*message
		complete := await(resumeLimit, func() bool {
			missing = slices.DeleteFunc(s.misses(p), func(m *message) bool { return !due(m) })
			return len(missing) == 0 || s.home(p.name) != successor
		})
		if !complete {
			fail(invariant, fmt.Sprintf("%s does not see %s on %s", p.name, missing, successor.Name))
		}
	}
}
