package migration

import (
	"context"
	"errors"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// renewEvery is how often reservations are renewed that only the master may end. Leases last longer.
	renewEvery = 30 * time.Second
	// unitsAhead is how many units of rows are on their way into the log: enough to keep full entries coming.
	unitsAhead = 16
	// rowsAtOnce is how many rows of a dump become writes at a time. These need several times the room of rows.
	rowsAtOnce = 32 << 10
	busyPause  = 5 * time.Millisecond
)

// keepRows brings what the stream has brought into our map, in order.
func (g *Gate) keepRows(ctx context.Context) {
	renew := time.NewTicker(renewEvery)
	defer renew.Stop()
	for {
		due := false
		select {
		case <-g.arrived:
		case <-renew.C:
			due = true
		case <-ctx.Done():
			return
		}
		g.turn.Lock()
		err := g.takeOver(ctx, due)
		g.turn.Unlock()
		if err != nil && ctx.Err() == nil {
			// The log takes nothing more: this term is about to end. The next leader begins with a dump.
			g.Log.Warn("cannot import records from the old master", "err", err)
			g.restartStream()
		}
	}
}

// takeOver is called with turn held.
func (g *Gate) takeOver(ctx context.Context, renew bool) error {
	phase := g.Phase()
	if !phase.Decides() {
		return nil // a first dump waits for the phase to begin
	}
	d, rows, received := g.takeRows()
	defer g.applied.set(received)
	if phase.Name == admin.PhaseLead {
		return g.judge(ctx, d, rows)
	}
	if d != nil {
		if err := g.adoptDump(ctx, phase, d); err != nil {
			return err
		}
	}
	if len(rows) > 0 {
		if err := g.adopt(ctx, rows, false, true); err != nil {
			return err
		}
	}
	if renew || d != nil {
		return g.renewHolds(ctx)
	}
	return nil
}

// adoptDump makes our map what the master's is.
func (g *Gate) adoptDump(ctx context.Context, phase Phase, d *dump) error {
	g.Copy.View().Ascend("", func(e mbox.Entry) bool {
		if d.lacks(e) {
			d.add(row{mbox.Entry{Name: e.Name}})
		}
		return true
	})
	g.mu.Lock()
	if !g.complete.IsZero() { // else the leader before may have passed on what has changed
		for _, part := range d.rows {
			for _, r := range part {
				g.noteRow(r.Entry)
			}
		}
	}
	g.mu.Unlock()
	changed := 0
	for i, part := range d.rows {
		if err := g.adopt(ctx, part, !phase.Whole, false); err != nil {
			return err
		}
		changed += len(part)
		d.rows[i] = nil // our map has them
	}
	if phase.Inherit {
		if err := g.inheritServers(ctx); err != nil {
			return err
		}
	}
	if !phase.Whole {
		next := phase
		next.Whole, next.Inherit = true, false
		if err := g.change(ctx, phase, next); err != nil {
			return err
		}
	}
	g.following()
	g.Log.Info("the map matches the old master's", "rows", d.size, "changed", changed)
	return nil
}

// inheritServers lets frontends use the servers of the imported map.
func (g *Gate) inheritServers(ctx context.Context) error {
	v := g.Copy.View()
	var servers []mbox.Server
	for c := range v.Servers {
		if !v.Approved(c.Server) {
			servers = append(servers, c.Server)
		}
	}
	if len(servers) == 0 {
		return nil
	}
	return g.set(ctx, v.SetInherited(append(v.Inherited(), servers...)))
}

// following notes that the stream is complete.
func (g *Gate) following() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state == admin.StreamDump {
		g.state, g.problem, g.lost, g.silent = admin.StreamFollowing, "", time.Time{}, time.Time{}
		if g.complete.IsZero() {
			g.complete = time.Now()
		}
	}
}

// adopt writes rows as they are: the last writer wins. What our rules would have refused is counted.
func (g *Gate) adopt(ctx context.Context, rows []row, first, count bool) error {
	last := make(map[mbox.Name]int, len(rows))
	for i, r := range rows {
		last[r.Name] = i
	}
	v := g.Copy.View()
	master, _, _ := g.old.About()
	writes := make([]mbox.Write, 0, len(rows))
	for i, r := range rows {
		cur, ok := v.Get(r.Name)
		if !ok {
			cur = mbox.Entry{Name: r.Name}
		}
		if count && contested(cur, r.Entry) {
			g.refused(r.Location.Server(), r.Name)
		}
		if last[r.Name] == i {
			writes = append(writes, likeOld(cur, r.Entry, first, g.author(r.Name, master))...)
		}
	}
	_, index, err := g.write(ctx, writes)
	if err == nil && index > 0 {
		g.mu.Lock()
		g.rowsIndex = index
		g.mu.Unlock()
	}
	return err
}

// author is who stands in the history: the backend whose write has come through this cluster, or else the master.
func (g *Gate) author(n mbox.Name, master string) mbox.Session {
	g.mu.Lock()
	defer g.mu.Unlock()
	if by, ours := g.authors[n]; ours {
		return by
	}
	return mbox.Session{Identity: writerIdentity, Peer: master}
}

// contested reports whether our rules would have refused what the master has taken: another server holds the name, and
// is not giving it away.
func contested(cur, next mbox.Entry) bool {
	return cur.State != mbox.Absent && next.State != mbox.Absent && !cur.Transfer && cur.Location.Server() != next.Location.Server()
}

// writerIdentity stands in the history of names that the master of before has changed.
const writerIdentity = "old-master"

// likeOld are the writes that make our record what the master's is. They belong to no session: nothing is to be undone
// when one ends.
//
// A reserved name is being moved if it was active, else created. What was reserved before we came may be either: it
// counts as a move, which never runs out, and mail for it waits.
func likeOld(cur, next mbox.Entry, first bool, by mbox.Session) []mbox.Write {
	if same(cur, next) && !betterKnown(cur, next) {
		return nil
	}
	write := func(k mbox.Kind) mbox.Write {
		w := mbox.Write{Kind: k, Name: next.Name, Location: next.Location}
		w.By = mbox.Session{Identity: by.Identity, Peer: by.Peer, Servers: []mbox.Server{next.Location.Server()}, Flags: mbox.Permissive}
		if k == mbox.Delete {
			w.Location, w.By.Servers = "", []mbox.Server{cur.Location.Server()}
		}
		if k == mbox.Activate {
			w.ACL = next.ACL
		}
		return w
	}
	switch {
	case next.State == mbox.Absent:
		return []mbox.Write{write(mbox.Delete)}
	case next.State == mbox.Active && cur.State == mbox.Absent && next.ACL == "":
		// By itself it would be taken for the echo of a rename.
		return []mbox.Write{write(mbox.Reserve), write(mbox.Activate)}
	case next.State == mbox.Active:
		return []mbox.Write{write(mbox.Activate)}
	case cur.State == mbox.Active:
		return []mbox.Write{write(mbox.Deactivate)}
	case cur.State == mbox.Absent && !first:
		return []mbox.Write{write(mbox.Reserve)}
	case cur.State == mbox.Reserved && !cur.Transfer:
		return []mbox.Write{write(mbox.Delete), write(mbox.Reserve)}
	case cur.State == mbox.Reserved:
		return []mbox.Write{write(mbox.Activate), write(mbox.Deactivate)}
	}
	return []mbox.Write{write(mbox.Reserve), write(mbox.Activate), write(mbox.Deactivate)}
}

// renewHolds keeps reservations of names that are being created: in this phase only the master ends them.
func (g *Gate) renewHolds(ctx context.Context) error {
	v := g.Copy.View()
	var writes []mbox.Write
	for h := range v.Holds {
		if e, ok := v.Get(h.Name); ok && !h.Transfer {
			w := mbox.Write{Kind: mbox.Reserve, Name: h.Name, Location: e.Location}
			w.By = mbox.Session{Identity: writerIdentity, Servers: []mbox.Server{e.Location.Server()}}
			writes = append(writes, w)
		}
	}
	_, _, err := g.write(ctx, writes)
	return err
}

// write puts writes of our own into the log, and returns the verdicts and the index of the last. An error means that the
// term is over, or as good as.
func (g *Gate) write(ctx context.Context, writes []mbox.Write) (verdicts []mbox.Verdict, last uint64, err error) {
	type answer struct {
		results []fsm.Result
		index   uint64
		err     error
	}
	var ahead []chan answer
	settle := func() {
		a := <-ahead[0]
		ahead = ahead[1:]
		err = errors.Join(err, a.err)
		for _, r := range a.results {
			verdicts = append(verdicts, r.Verdict)
		}
		last = max(last, a.index)
	}
	at := g.Now().Unix()
	for len(writes) > 0 && err == nil {
		k := commit.UnitLen(writes)
		envelopes := make([]fsm.Envelope, k)
		for i := range envelopes {
			envelopes[i].Command = fsm.MailboxWrite{Write: writes[i], At: at} // repeated by nobody
		}
		c := make(chan answer, 1)
		u := commit.NewUnit(writerIdentity, envelopes...)
		u.Done = func(results []fsm.Result, index uint64, err error) { c <- answer{results, index, err} }
		if err = g.submit(ctx, u); err != nil {
			break
		}
		if ahead = append(ahead, c); len(ahead) == unitsAhead {
			settle()
		}
		writes = writes[k:]
	}
	for len(ahead) > 0 {
		settle()
	}
	return verdicts, last, err
}

// submit waits while the leader's queue is full.
func (g *Gate) submit(ctx context.Context, u *commit.Unit) error {
	for {
		err := g.Host.Submit(u)
		if err == nil || outcome.ClassOf(err) != outcome.ClassBusy {
			return err
		}
		select {
		case <-time.After(busyPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// change makes next the phase, if the one before still is. It returns when that is decided, or the term is over: what
// comes then does not depend on who waits.
func (g *Gate) change(ctx context.Context, from, next Phase) error {
	if err := g.set(ctx, from.change(next)); err != nil {
		return err
	}
	g.mu.Lock()
	g.phase = PhaseOf(g.Copy.View())
	g.mu.Unlock()
	g.wanted.give()
	g.arrived.give()
	g.changed.give()
	return nil
}

// set changes a setting, and waits until that is decided.
func (g *Gate) set(ctx context.Context, c fsm.SetSetting) error {
	type answer struct {
		results []fsm.Result
		err     error
	}
	ch := make(chan answer, 1)
	u := commit.NewUnit("", fsm.Envelope{Command: c})
	u.Done = func(results []fsm.Result, _ uint64, err error) { ch <- answer{results, err} }
	if err := g.submit(ctx, u); err != nil {
		return err
	}
	a := <-ch
	if a.err != nil {
		return a.err
	}
	if r := a.results[0]; r.Refusal != fsm.NotRefused {
		return outcome.Refuse("%s has changed in the meantime (%s): check again", c.Key, r.Refusal)
	}
	return nil
}
