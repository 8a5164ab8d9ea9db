//go:build cyrus || sim

package operations

import (
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
)

// This file compares what the cluster says about acknowledged mail with the disks. No message is acknowledged while a
// check runs, so each promise is older than the statement that it is compared with.

// verdict says whether the replica of a failed backend has all acknowledged mail.
type verdict struct {
	Safe      bool
	Cause     string
	Messages  int
	Uncounted string
}

func (v *verdict) safe() bool { return v != nil && v.Safe }

// counted reports whether mail may be missing, and the cluster claims to know which.
func (v *verdict) counted() bool { return v != nil && !v.Safe && v.Uncounted == "" }

// claim returns the field by which a line says that the replica has all acknowledged mail, or "".
func (p pair) claim() string {
	switch {
	case p.Protected:
		return "protected"
	case p.Protection.Status == "in" && p.State == "active":
		return "protection.status"
	case p.Acknowledged.safe():
		return "acknowledged.safe"
	}
	return ""
}

func (p pair) awaitsProtection() bool {
	return p.State == "active" && p.Replica != "" && p.synchronous() && !p.Protected
}

// checkClaims fails if backend replica list says that a replica has mail which it lacks.
func (s *site) checkClaims() {
	if !s.config.synchronous() {
		return
	}

	var falsehood string
	await(stepLimit, func() bool {
		var replica *server
		falsehood, replica = s.falseClaim()
		return replica == nil || !replica.lossUnnoticed
	})
	if falsehood != "" {
		fail(untrue, falsehood)
	}
	for _, n := range s.servers {
		n.lossUnnoticed = false
	}
}

// falseClaim describes the first untrue line, and returns its replica.
func (s *site) falseClaim() (string, *server) {
	records, lines := s.records(), s.pairs()
	s.reviewStranded(lines)

	for _, line := range lines {
		n, replica := s.server(line.Backend), s.server(line.Replica)
		if n == nil || replica == nil {
			continue
		}

		switch active := line.State == "active"; {
		case line.claim() == "" && active && line.Acknowledged.counted():
			s.checkListedCount(n, replica, line.Acknowledged)
		case line.claim() == "":
		case active:
			missing := s.unreplicated(n, replica, records)
			if len(missing) > 0 && s.pairOf(n).Replica == line.Replica { // not if a switchover has finished meanwhile
				const format = "%s of %s, but %s lacks %s\nthe line: %+v\nand now:  %+v"
				return fmt.Sprintf(format, line.claim(), n.Name, replica.Name, missing, line, s.pairOf(n)), replica
			}
			s.endUnprotected(guarantee{n, replica})
		case len(n.stranded) > 0:
			return fmt.Sprintf("%s of %s, but %s never got %s", line.claim(), n.Name, replica.Name, n.stranded), replica
		}
	}
	return "", nil
}

// reviewStranded forgets the mail that has been recovered, and that of a server which is in use again.
func (s *site) reviewStranded(lines []pair) {
	for _, n := range s.servers {
		if len(n.stranded) == 0 {
			continue
		}

		i := slices.IndexFunc(lines, func(p pair) bool { return p.Backend == n.Server })
		if i < 0 || lines[i].State == "active" && n.up() {
			n.stranded = nil
		} else if lines[i].State != "active" {
			for _, other := range s.servers {
				if other != n {
					n.stranded = other.lacks(n.stranded)
				}
			}
		}
	}
}

// lacks returns the messages of which a server does not have all files.
func (n *server) lacks(list []*message) []*message {
	list = slices.Clone(list)
	for scan := 0; scan < 2 && len(list) > 0; scan++ { // one scan can miss a file that is being moved
		files := n.files()
		list = slices.DeleteFunc(list, func(m *message) bool { return len(files[m.id]) > m.copies })
	}
	return list
}

// servedBy returns the promised messages of the users whom the records place on a backend.
func (s *site) servedBy(n *server, records map[string]record) []*message {
	return slices.DeleteFunc(slices.Clone(s.messages), func(m *message) bool {
		return m.promise != visible || records[s.unitOf(records, m)] != record{"active", n.Server}
	})
}

// unreplicated returns the acknowledged mail that a backend has, or has lost with its disk, and that its replica lacks.
func (s *site) unreplicated(n, replica *server, records map[string]record) []*message {
	missing := replica.lacks(s.servedBy(n, records))
	if len(missing) > 0 {
		// What the backend lacks too is still on the server of an earlier failover, whose verdict covers it.
		elsewhere, now := n.lacks(missing), s.records()
		missing = slices.DeleteFunc(missing, func(m *message) bool {
			inbox := s.unitOf(records, m)
			// The user may have moved meanwhile, or before the map was restored.
			moved := now[inbox] != records[inbox] || s.mapRestored && n.up() && s.holds(n, inbox) < 0
			return moved || slices.Contains(elsewhere, m)
		})
	}

	for _, m := range replica.lacks(n.stranded) {
		if !slices.Contains(missing, m) {
			missing = append(missing, m)
		}
	}
	return missing
}

// endUnprotected is for a pair that has caught up. The cluster no longer counts its earlier mail.
func (s *site) endUnprotected(servers guarantee) {
	for _, m := range s.messages {
		if m.unprotected == servers {
			m.unprotected = guarantee{}
		}
	}
}

// withOneCopy returns the deliveries that a pair has acknowledged without its replica.
func withOneCopy(servers guarantee, list []*message) []*message {
	return slices.DeleteFunc(slices.Clone(list), func(m *message) bool { return m.unprotected != servers })
}

// checkListedCount allows for the age of a line's verdict. A backend that only the leader cannot reach still gets mail.
func (s *site) checkListedCount(n, replica *server, v *verdict) {
	missing := s.unreplicated(n, replica, s.records())
	due := len(withOneCopy(guarantee{n, replica}, missing))
	await(stepLimit, func() bool {
		if v.Messages < due {
			v = s.verdictOf(n)
		}
		return !v.counted() || v.Messages >= due
	})

	if v.counted() {
		s.checkTrace(n, replica, v, missing)
	}
}

// checkTrace fails unless a verdict counts, and trace lists, each missing delivery that was acknowledged with one copy.
func (s *site) checkTrace(n, replica *server, v *verdict, missing []*message) {
	due := withOneCopy(guarantee{n, replica}, missing)
	if len(due) == 0 {
		return
	}
	if v.Messages < len(due) {
		fail(untold, fmt.Sprintf("%d messages are counted for %s, but only it has had %s", v.Messages, n.Name, due))
	}

	trace, err := query[admin.Trace](s, "trace", "--unprotected", n.Server)
	if err != nil && len(s.faults) == 0 {
		fail(untold, err.Error())
	}
	if err != nil || len(trace.Missing) > 0 { // it admits that the list is incomplete
		return
	}

	for _, m := range due {
		if !slices.ContainsFunc(trace.Deliveries, func(d admin.Delivery) bool { return d.MessageID == m.messageID() }) {
			fail(untold, fmt.Sprintf("trace --unprotected %s lacks %s: %+v", n.Name, m, trace))
		}
	}
}

// failOverSynchronous fails a backend over, and checks the verdicts before and after that.
func (s *site) failOverSynchronous(n *server, line pair, args []string) {
	replica := s.server(line.Replica)
	if replica == nil {
		s.changeRoles(n, args...)
		return
	}

	records := s.records()
	plan, _ := query[struct{ Acknowledged *verdict }](s, args...) // a refusal has no plan
	missing := s.unreplicated(n, replica, records)
	s.note(fmt.Sprintf("the plan's verdict: %+v; %s lacks %s", plan.Acknowledged, replica.Name, missing))
	if plan.Acknowledged.safe() && len(missing) > 0 {
		fail(untrue, fmt.Sprintf("the plan for %s is safe, but %s lacks %s", n.Name, replica.Name, missing))
	}
	if plan.Acknowledged.counted() {
		s.checkTrace(n, replica, plan.Acknowledged, missing)
	}

	served := s.servedBy(n, records)
	elsewhere := replica.lacks(n.lacks(served)) // as in unreplicated
	screen, ok := s.changeRoles(n, args...)
	if !ok {
		return
	}

	n.stranded = replica.lacks(missing)
	after := s.verdictOf(n)
	if after.safe() || strings.Contains(screen, "No acknowledged mail is missing") {
		if len(n.stranded) > 0 {
			fail(untrue, fmt.Sprintf("the failover of %s was safe, but %s lacks %s", n.Name, replica.Name, n.stranded))
		}
		s.endUnprotected(guarantee{n, replica})
		s.checkSuccessor(n, replica)
		s.awaitShown(untrue, n, replica, func(m *message) bool {
			return slices.Contains(served, m) && !slices.Contains(elsewhere, m)
		})
	} else if after != nil || len(n.stranded) > 0 {
		s.awaitLostMail(n)
	}
	s.forgetObjects(n)
}

// verdictOf returns the verdict in a backend's line, or nil.
func (s *site) verdictOf(n *server) *verdict {
	for _, line := range s.pairs() {
		if line.Backend == n.Server {
			return line.Acknowledged
		}
	}
	return nil
}

// awaitLostMail fails unless doctor reports that a failover may have lost mail.
func (s *site) awaitLostMail(n *server) {
	var findings []admin.Finding
	reported := await(resumeLimit, func() bool {
		findings, _ = query[[]admin.Finding](s, "doctor") // a later attempt may succeed
		return slices.ContainsFunc(findings, func(f admin.Finding) bool {
			return f.Kind == "lost-mail" && f.Subject == n.Server && f.Level == admin.LevelProblem
		})
	})
	if !reported {
		fail(untold, fmt.Sprintf("the failover of %s was not safe, but doctor says %+v", n.Name, findings))
	}
}
