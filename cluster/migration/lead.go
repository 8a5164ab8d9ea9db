package migration

import (
	"context"
	"errors"
	"hash/fnv"
	"strconv"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// waitForOld is how long the answer to a write waits until the old master has it, too. Cyrus frontends that follow the
	// master refuse mail for good to a name that they have not heard of.
	waitForOld = time.Second
	// waitForFirst is how long it waits at the beginning of a term, when the connections to the master have to be made:
	// as long as Old.Bring takes for that.
	waitForFirst = 4 * time.Second
	bringLimit   = 5 * time.Second
	bringAgain   = 500 * time.Millisecond
	laneCount    = 8 // connections to the master, by name
	// directLately is how long after a direct write the master is told of names that are only being created. Who hears of
	// these defers mail, so it is not done without need.
	directLately = 10 * time.Minute
	noteEvery    = 5 * time.Second
)

// leader is what happens while this cluster decides, and keeps the old master current.
type leader struct {
	changed  signal // the phase
	noted    mark   // up to this index all changes of our map are in debts
	debts    map[mbox.Name]*debt
	owed     int // of debts
	lanes    [laneCount]lane
	answers  []*answer // of writes whose changes are not noted yet
	echoes   []mbox.Name
	leads    time.Time   // since when this node decides
	latest   uint64      // index of the last change of our map
	brought  uint64      // counts
	direct   time.Time   // the last write that a backend sent to the master itself
	directBy mbox.Server // and which
	telling  bool        // of names that are only being created, too: the master decides next
	began    uint64      // index of our map when this term began
	differ   int         // names that the master has changed without us
	over     bool        // the term: nobody tells the master any more
}

var errOver = outcome.Unknown("this node is no longer the leader, and the old master may not have received the change")

// debt is a name of which the master may have another record than we.
type debt struct {
	owed    bool      // our record has to be brought
	former  bool      // by the leader before: the master's map is looked at first
	since   uint64    // index of the first change that has not been
	begun   time.Time // when it was first owed
	busy    bool      // is being brought
	judging bool      // a direct write is being decided on: the master has it already
	echo    uint64    // the round after which no echo of ours comes any more, 0 if nothing was brought
	said    *mbox.Entry
	answers []*answer
}

// lane brings names to the master, one after the other.
type lane struct {
	queue   []mbox.Name
	wake    signal
	silent  bool      // the master did not answer the last time: nobody waits for it
	answers []*answer // that wait for this lane
}

// answer is that of a unit which has been decided, and waits for the master.
type answer struct {
	index uint64
	names []mbox.Name
	left  int
	timer *time.Timer
	give  func()      // nil once it was given
	fail  func(error) // instead of give
}

func (l *leader) init() {
	l.changed = newSignal()
	l.debts = make(map[mbox.Name]*debt)
	for i := range l.lanes {
		l.lanes[i].wake = newSignal()
	}
}

func (l *leader) laneOf(n mbox.Name) *lane {
	h := fnv.New32a()
	h.Write([]byte(n))
	return &l.lanes[h.Sum32()%laneCount]
}

// decide puts a unit into our log. Its answer waits a little until the master has heard of the changes. It is called with
// mu held.
func (g *Gate) decide(u *commit.Unit, writes []mbox.Write) error {
	done := u.Done
	u.Done = func(results []fsm.Result, index uint64, err error) {
		a := &answer{index: index, give: func() { done(results, index, err) }, fail: func(err error) { done(nil, 0, err) }}
		for i := range results {
			if results[i].Outcome == mbox.Done && writes[i].Kind != mbox.EndSession {
				a.names = append(a.names, writes[i].Name)
				g.through(g.serverOf(writes[i]))
			}
		}
		if err != nil || len(a.names) == 0 {
			a.give()
			return
		}
		g.mu.Lock()
		over := g.over
		if !over {
			g.answers = append(g.answers, a)
		}
		g.mu.Unlock()
		if over {
			a.fail(errOver)
			return
		}
		g.noteAnswers()
	}
	return g.Host.Submit(u)
}

// keepDebts tells the master what changes here, while this cluster decides.
func (g *Gate) keepDebts(ctx context.Context) {
	for ctx.Err() == nil {
		if phase := g.Phase(); phase.Name == admin.PhaseLead && g.old != nil {
			g.mu.Lock()
			g.leads = time.Now()
			g.mu.Unlock()
			leading, stop := context.WithCancel(ctx)
			var wg sync.WaitGroup
			for i := range g.lanes {
				wg.Go(func() { g.keepLane(leading, &g.lanes[i]) })
			}
			wg.Go(func() { g.noteChanges(leading, phase) })
			wg.Go(func() { g.noteRepeated(leading, phase) })
			select {
			case <-g.changed:
			case <-ctx.Done():
			}
			stop()
			wg.Wait()
			g.forgive(ctx)
			continue
		}
		select {
		case <-g.changed:
		case <-ctx.Done():
		}
	}
	g.forgive(ctx)
}

// forgive forgets all debts, and gives the answers that waited. At the end of a term the master may lack what they are about:
// who waits asks the next leader, who tells it.
func (g *Gate) forgive(term context.Context) {
	g.mu.Lock()
	answers := g.answers
	for _, d := range g.debts {
		answers = append(answers, d.answers...)
	}
	clear(g.debts)
	g.answers, g.echoes, g.owed = nil, nil, 0
	for i := range g.lanes {
		g.lanes[i].queue, g.lanes[i].answers, g.lanes[i].silent = nil, nil, false
	}
	if g.over = term.Err() != nil; g.over {
		for _, a := range answers {
			if a.give != nil {
				a.give = func() { a.fail(errOver) }
			}
		}
	}
	give := gives(answers)
	g.mu.Unlock()
	give()
}

// gives takes the answers that have not been given; what it returns gives them, without mu.
func gives(answers []*answer) func() {
	var all []func()
	for _, a := range answers {
		if a.give != nil {
			if a.timer != nil {
				a.timer.Stop()
			}
			all = append(all, a.give)
			a.give = nil
		}
	}
	return func() {
		for _, f := range all {
			f()
		}
	}
}

// repeatedUpTo is the index up to which the master has our changes for certain.
func repeatedUpTo(v *fsm.View, phase Phase) uint64 {
	n, _ := strconv.ParseUint(v.Setting(settingRepeated), 10, 64)
	return max(n, phase.Index)
}

// noteChanges follows our own map.
func (g *Gate) noteChanges(ctx context.Context, phase Phase) {
	changes, after := changesAfter(g.Copy.View(), repeatedUpTo(g.Copy.View(), phase))
	for {
		g.mu.Lock()
		for _, c := range changes {
			g.noteChange(c)
		}
		g.mu.Unlock()
		g.noted.set(after)
		g.noteAnswers()
		var err error
		before := after
		changes, after, err = g.Copy.Since(ctx, before)
		switch {
		case errors.Is(err, mbox.ErrLagged):
			changes, after = changesAfter(g.Copy.View(), before)
		case err != nil:
			return
		}
	}
}

// changesAfter finds in the map itself what has changed after an index, but for what the master told us.
func changesAfter(v *fsm.View, after uint64) (changes []mbox.Change, to uint64) {
	told := func(n mbox.Name) bool {
		by := ""
		v.History(n, func(e fsm.Event) bool {
			if e.Kind != fsm.EventConflict {
				by = e.Identity
			}
			return true
		})
		return by == directIdentity
	}
	v.Ascend("", func(e mbox.Entry) bool {
		if e.Index > after && !told(e.Name) {
			changes = append(changes, mbox.Change{Entry: e, Old: e.Location})
		}
		return true
	})
	v.Tombstones(func(t fsm.Tombstone) bool {
		if _, there := v.Get(t.Name); t.Deleted > after && !there && !told(t.Name) {
			changes = append(changes, mbox.Change{Entry: mbox.Entry{Name: t.Name, Index: t.Deleted}, Old: t.Location})
		}
		return true
	})
	return changes, v.Index()
}

// noteChange is called with mu held.
func (g *Gate) noteChange(c mbox.Change) {
	g.latest = max(g.latest, c.Index)
	d := g.debts[c.Name]
	if d == nil {
		if c.Old == "" && quiet(c.Entry) && g.hides() {
			return
		}
		d = newDebt()
		g.debts[c.Name] = d
	}
	if d.judging {
		d.since = c.Index // who judges looks whether it was his
		return
	}
	if !d.owed && c.Index <= g.began && g.complete.IsZero() {
		d.former = true
		g.enter(d, c.Index)
		return
	}
	g.owe(c.Name, d, c.Index)
}

// quiet is a name that is only being created: the master need not know.
func quiet(e mbox.Entry) bool { return e.State == mbox.Reserved && !e.Transfer }

// hides reports whether the master is not told of names that are only being created. It is called with mu held.
func (g *Gate) hides() bool { return !g.telling && time.Since(g.direct) > directLately }

// tellHolds says whether the master has to know of names that are being created. They are owed like all others, so that a
// reservation never overtakes what has come of it.
func (g *Gate) tellHolds(tell bool) {
	v := g.Copy.View()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.telling = tell
	if !tell {
		return
	}
	for h := range v.Holds {
		e, ok := v.Get(h.Name)
		if !ok || !quiet(e) {
			continue
		}
		d := g.debts[h.Name]
		if d == nil {
			d = newDebt()
			g.debts[h.Name] = d
		}
		if !d.judging {
			g.owe(h.Name, d, e.Index)
		}
	}
}

// owe is called with mu held.
func (g *Gate) owe(name mbox.Name, d *debt, since uint64) {
	if d.owed && !d.former {
		return
	}
	g.enter(d, since)
	d.former = false
	l := g.laneOf(name)
	l.queue = append(l.queue, name)
	l.wake.give()
}

// enter notes what is owed. It is called with mu held.
func (g *Gate) enter(d *debt, since uint64) {
	if d.owed {
		return
	}
	d.owed = true
	if d.since == 0 {
		d.since, d.begun = max(since, 1), time.Now()
	}
	g.owed++
}

// noteAnswers lets the answers go whose changes are noted, unless the master still has to hear of them.
func (g *Gate) noteAnswers() {
	g.noted.mu.Lock()
	noted := g.noted.at
	g.noted.mu.Unlock()
	var ready []*answer
	g.mu.Lock()
	rest := g.answers[:0]
	for _, a := range g.answers {
		if a.index > noted {
			rest = append(rest, a)
			continue
		}
		for _, n := range a.names {
			d, l := g.debts[n], g.laneOf(n)
			if d != nil && d.former { // who repeats a write of before counts on it now
				g.owe(n, d, d.since)
			}
			if d != nil && (d.owed || d.busy) && !l.silent {
				d.answers, l.answers = append(d.answers, a), append(l.answers, a)
				a.left++
			}
		}
		if a.left == 0 {
			ready = append(ready, a)
			continue
		}
		a.timer = time.AfterFunc(max(g.patience, time.Until(g.leads.Add(waitForFirst))), func() { g.tooSlow(a) })
	}
	clear(g.answers[len(rest):])
	g.answers = rest
	give := gives(ready)
	g.mu.Unlock()
	give()
}

// tooSlow gives an answer that has waited long enough. Nobody waits for these lanes until the master answers there.
func (g *Gate) tooSlow(a *answer) {
	g.mu.Lock()
	late := []*answer{a}
	for _, n := range a.names {
		if d := g.debts[n]; a.give != nil && d != nil && (d.owed || d.busy) {
			late = append(late, g.silence(g.laneOf(n))...)
		}
	}
	give := gives(late)
	g.mu.Unlock()
	give()
}

// silence is called with mu held, and returns who must not wait any more.
func (g *Gate) silence(l *lane) []*answer {
	waiting := l.answers
	l.silent, l.answers = true, nil
	return waiting
}

func (g *Gate) keepLane(ctx context.Context, l *lane) {
	for {
		g.mu.Lock()
		var name mbox.Name
		if len(l.queue) > 0 {
			name, l.queue = l.queue[0], l.queue[1:]
		}
		g.mu.Unlock()
		if name == "" {
			select {
			case <-l.wake:
				continue
			case <-ctx.Done():
				return
			}
		}
		if g.awaitMandate(ctx) && g.pay(ctx, l, name) {
			continue
		}
		select {
		case <-time.After(bringAgain):
		case <-ctx.Done():
			return
		}
	}
}

// pay brings our record of a name to the master, and reports whether that answered.
func (g *Gate) pay(ctx context.Context, l *lane, name mbox.Name) bool {
	g.mu.Lock()
	d := g.debts[name]
	if d == nil || !d.owed {
		g.mu.Unlock()
		return true
	}
	d.owed, d.busy = false, true
	waiting := d.answers
	d.answers = nil
	g.owed--
	hide := g.hides()
	g.mu.Unlock()

	e, there := g.Copy.View().Get(name) // at least as new as what made the debt
	if hide && quiet(e) {
		e, there = mbox.Entry{}, false
	}
	limited, cancel := context.WithTimeout(ctx, bringLimit)
	err := g.old.Bring(limited, name, e, there)
	cancel()

	var free []*answer
	g.mu.Lock()
	d.busy = false
	switch {
	case err != nil && ctx.Err() != nil: // the master has not been asked for long enough: forgive answers those who wait
		d.answers = append(waiting, d.answers...)
		g.owe(name, d, d.since)
	case err != nil:
		g.owe(name, d, d.since)
		free = g.silence(l)
	default:
		l.silent = false
		g.brought++
		if d.echo == 0 {
			g.echoes = append(g.echoes, name)
		}
		d.echo = g.round + 1
		if !d.owed { // whoever has come meanwhile waits for a change that was brought, too
			d.since = 0
			waiting = append(waiting, d.answers...)
			d.answers = nil
		}
		for _, a := range waiting {
			if a.left--; a.left == 0 {
				free = append(free, a)
			}
		}
		if len(l.answers) > 2*len(l.queue)+64 {
			l.answers = waitingOf(l.answers)
		}
	}
	give := gives(free)
	g.mu.Unlock()
	give()
	if err != nil && ctx.Err() == nil {
		g.Log.Debug("the old master refused a record", "mailbox", name, "err", err)
	}
	return err == nil
}

func waitingOf(answers []*answer) (rest []*answer) {
	for _, a := range answers {
		if a.give != nil {
			rest = append(rest, a)
		}
	}
	return rest
}

// echoed ends the debts whose echo has come by a round. If the master's last word on a name is not ours, somebody else
// has written it since.
func (g *Gate) echoed(round uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	rest := g.echoes[:0]
	for _, name := range g.echoes {
		d := g.debts[name]
		switch {
		case d == nil:
		case d.owed || d.busy || d.echo > round:
			rest = append(rest, name)
		default:
			delete(g.debts, name)
			if d.said != nil {
				g.rows = append(g.rows, row{*d.said})
				g.received++
				g.arrived.give()
			}
		}
	}
	g.echoes = rest
}

// noteRepeated keeps in the log how far the master has our changes, for the next leader.
func (g *Gate) noteRepeated(ctx context.Context, phase Phase) {
	told := repeatedUpTo(g.Copy.View(), phase)
	tick := time.NewTicker(noteEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		g.noted.mu.Lock()
		upTo := g.noted.at
		g.noted.mu.Unlock()
		g.mu.Lock()
		latest := g.latest
		for _, d := range g.debts {
			if d.since > 0 {
				upTo = min(upTo, d.since-1)
			}
		}
		g.mu.Unlock()
		if latest <= told || upTo <= told {
			continue // nothing has changed since
		}
		if g.set(ctx, fsm.SetSetting{Key: settingRepeated, Value: strconv.FormatUint(upTo, 10)}) == nil {
			told = upTo
		}
	}
}
