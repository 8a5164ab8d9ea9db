package migration

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

const maxNames = 20 // of refused writes, for each backend

// tally counts how backends take part, since this node leads.
type tally struct {
	backends map[mbox.Server]*admin.MigrationBackend
}

func (t *tally) init() { t.backends = make(map[mbox.Server]*admin.MigrationBackend) }

func (t *tally) backend(s mbox.Server) *admin.MigrationBackend {
	b := t.backends[s]
	if b == nil {
		b = &admin.MigrationBackend{Server: string(s)}
		t.backends[s] = b
	}
	return b
}

func more(a *admin.Activity) { a.Count, a.Last = a.Count+1, time.Now() }

// through counts a write that came through this cluster.
func (g *Gate) through(s mbox.Server) {
	if s == "" {
		return // it deleted what is not there
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	more(&g.backend(s).Through)
}

// countDirect counts a write that a backend sent to the master itself. It is called with mu held.
func (g *Gate) countDirect(s mbox.Server) {
	more(&g.backend(s).Direct)
	g.direct, g.directBy = time.Now(), s
}

// refused counts a write that the master took, and our rules would not have.
func (g *Gate) refused(s mbox.Server, n mbox.Name) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.countRefused(s, n)
}

func (g *Gate) countRefused(s mbox.Server, n mbox.Name) {
	b := g.backend(s)
	more(&b.Refused)
	b.Names = slices.DeleteFunc(b.Names, func(known string) bool { return known == string(n) })
	if b.Names = append(b.Names, string(n)); len(b.Names) > maxNames {
		b.Names = b.Names[1:]
	}
}

// noteRow reports whether a row of the stream is the echo of a write of ours, and else counts it. It is called with mu held.
func (g *Gate) noteRow(e mbox.Entry) {
	if g.phase.Name != admin.PhaseFollow || g.open[e.Name] > 0 {
		return // or is counted when it has been judged
	}
	s := e.Location.Server()
	if e.State == mbox.Absent {
		cur, _ := g.Copy.View().Get(e.Name)
		s = cur.Location.Server()
	}
	g.countDirect(s)
}

// Status says where the migration stands.
func (g *Gate) Status() admin.MigrationStatus {
	v := g.Copy.View()
	g.mu.Lock()
	defer g.mu.Unlock()
	s := admin.MigrationStatus{
		Configured: g.old != nil, Phase: g.phase.Name, Since: g.phase.since(), By: g.phase.By, Index: g.phase.Index, Master: g.phase.Master,
		Rows: v.Len(), Owed: g.owed, Backends: []admin.MigrationBackend{},
	}
	if g.old != nil {
		master, software, mechanism := g.old.About()
		s.Software, s.Mechanism = software, mechanism
		if s.Master == "" {
			s.Master = master
		}
	}
	if g.phase.Decides() || g.probe != nil {
		s.Stream, s.Problem, s.Reconnects, s.DumpRows, s.DumpTook, s.OldRows = g.state, g.problem, g.reconnects, g.dumpRows, g.dumpTook, g.oldRows
		if !g.late.IsZero() {
			s.Late = time.Since(g.late)
		}
		if s.Problem == "" && hangs(s) {
			s.Problem = fmt.Sprintf("the old master has not responded for %s", s.Late.Round(time.Second))
		}
	}
	if g.phase.Name == admin.PhaseFollow && g.shrunk != nil {
		s.Problem = fmt.Sprintf("%v: %s", g.shrunk, admin.Sentence(shrunkSteps))
	}
	if s.Problem == "" && g.phase.apart(v) {
		s.Problem = fmt.Sprintf("the old master ran without this cluster and changed %s: %s", admin.Count(g.differ, "mailbox"), admin.Sentence(apartSteps))
	}
	for _, d := range g.debts {
		if d.owed && (s.OwedSince.IsZero() || d.begun.Before(s.OwedSince)) {
			s.OwedSince = d.begun
		}
	}
	s.Frontends = slices.Clone(g.known)
	for _, b := range g.backends {
		c := *b
		c.Names = slices.Clone(b.Names)
		s.Backends = append(s.Backends, c)
	}
	for _, how := range g.signs {
		i := slices.IndexFunc(s.Backends, func(b admin.MigrationBackend) bool { return b.Server == how.Server })
		if i < 0 {
			i = len(s.Backends)
			s.Backends = append(s.Backends, admin.MigrationBackend{Server: how.Server})
		}
		s.Backends[i].SignOn, s.Backends[i].SignOnProblem = how.SignOn, how.SignOnProblem
	}
	slices.SortFunc(s.Backends, func(a, b admin.MigrationBackend) int { return cmp.Compare(a.Server, b.Server) })
	return s
}
