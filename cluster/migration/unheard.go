package migration

import (
	"context"
	"maps"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// unheardRow is what a write has made of a record at the master, which has said OK. No stream has brought it, and if the master
// is dead none will.
type unheardRow struct {
	row
	since time.Time
}

// noteUnheard keeps what some writes have made until a round has brought it. A reservation is no mailbox yet.
func (g *Gate) noteUnheard(writes []mbox.Write, results []fsm.Result, acknowledged time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, w := range writes {
		e := mbox.Entry{Name: w.Name}
		switch {
		case results[i].Outcome != mbox.Done, w.Kind == mbox.Reserve, !asks(w):
			continue
		case g.unheard[w.Name].since.After(acknowledged): // writes that wait for one round give up in any order
			continue
		case w.Kind == mbox.Activate:
			e.State, e.Location, e.ACL = mbox.Active, w.Location, w.ACL
		case w.Kind == mbox.Deactivate:
			e.State, e.Location = mbox.Reserved, w.Location
		}
		g.unheard[w.Name] = unheardRow{row{e}, acknowledged}
	}
}

// heard forgets what a good round or a dump has brought that began at some time. It is called with mu held.
func (g *Gate) heard(begun time.Time) {
	maps.DeleteFunc(g.unheard, func(_ mbox.Name, u unheardRow) bool { return u.since.Before(begun) })
}

// adoptLastWords brings into our map all that a master which is gone has told, and then what it has only acknowledged.
func (g *Gate) adoptLastWords(ctx context.Context) error {
	g.mu.Lock()
	for _, u := range g.unheard {
		g.rows = append(g.rows, u.row)
		g.received++
	}
	clear(g.unheard)
	received := g.received
	g.mu.Unlock()
	g.arrived.give()
	return g.applied.reach(ctx, received)
}
