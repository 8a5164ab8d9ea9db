package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// passLimit is how long the master may take for one unit. Cyrus: a backend waits ten seconds.
	passLimit = 5500 * time.Millisecond
	// waitedLong is a wait after which no time is left for another.
	waitedLong = 4 * time.Second
	// probeEvery is how often a write is tried while the master has been silent for long; the others are refused.
	probeEvery = time.Second
	// backWithin is how long who would be refused waits for the master to come back.
	backWithin = 2 * time.Second
	// streamPatience is how long the answer to a write waits for a stream that has broken, as with each new leader.
	streamPatience = 2 * time.Second
	streamAgain    = 20 * time.Millisecond
	// roundLimit is how long the master may take for a NOOP.
	roundLimit = 5 * time.Second
	// roundEvery bounds how late a change is that somebody else makes at the master.
	//
	// Cyrus: what is pending is sent every five seconds, and on NOOP.
	roundEvery = 100 * time.Millisecond
)

// follower is what happens while the old master decides.
type follower struct {
	running chan struct{} // closed by Run
	passing sync.WaitGroup
	flows   map[string][]func() // units of one flow go to the master in order

	line    context.Context // to the master: ends with the term, and while the master is given up
	cutLine func()

	open      map[mbox.Name]int          // names with writes of ours whose rows may still come
	authors   map[mbox.Name]mbox.Session // who made the last of these
	unheard   map[mbox.Name]unheardRow
	rowsIndex uint64    // of the last rows in our map
	silent    time.Time // since when the master has answered no write, zero if it did
	probed    time.Time

	// Rounds: one NOOP for all that came before it.
	waiting []func(error)
	asked   signal
	round   uint64
	late    time.Time // when the last good round began: what the master had then is here

	stream
}

func (f *follower) init() {
	f.running = make(chan struct{})
	f.flows, f.open = make(map[string][]func()), make(map[mbox.Name]int)
	f.authors, f.unheard = make(map[mbox.Name]mbox.Session), make(map[mbox.Name]unheardRow)
	f.asked, f.wanted, f.arrived = newSignal(), newSignal(), newSignal()
}

// pass lets the master decide on a unit. It is called with mu held.
func (g *Gate) pass(u *commit.Unit, writes []mbox.Write) {
	jobs := g.flows[u.Flow]
	g.flows[u.Flow] = append(jobs, func() { g.passOn(u, writes) })
	if len(jobs) > 0 {
		return
	}
	g.passing.Go(func() {
		<-g.running
		for {
			g.mu.Lock()
			job := g.flows[u.Flow][0]
			g.mu.Unlock()
			job()
			g.mu.Lock()
			rest := g.flows[u.Flow][1:]
			if g.flows[u.Flow] = rest; len(rest) == 0 {
				delete(g.flows, u.Flow)
				g.mu.Unlock()
				return
			}
			g.mu.Unlock()
		}
	})
}

// passOn sends the writes of a unit to the master, waits until the stream has brought them back, and answers. A unit may
// come again, for its answer can get lost: the master is asked what it has before anything is done twice (Old.Pass).
func (g *Gate) passOn(u *commit.Unit, writes []mbox.Write) {
	results := make([]fsm.Result, len(writes))
	answer := func() {
		g.mu.Lock()
		index := g.rowsIndex
		g.mu.Unlock()
		for i := range results {
			results[i].Index = index
		}
		if u.From != "" {
			g.Notify(u.From, index)
		}
		u.Done(results, index, nil)
	}
	if !slices.ContainsFunc(writes, asks) {
		answer()
		return
	}
	if err := g.awaitTurn(); err != nil {
		u.Done(nil, 0, err)
		return
	}
	ctx, cancel := context.WithTimeout(g.theLine(), passLimit)
	defer cancel()
	g.setOpen(writes, 1)
	begun := time.Now()
	for i, w := range writes {
		if err := g.mandated(ctx); err != nil {
			if i > 0 {
				err = outcome.Unknown("%v", err)
			}
			g.setOpen(writes, -1)
			u.Done(nil, 0, err)
			return
		}
		v, err := g.passOne(ctx, w)
		if err != nil {
			g.setOpen(writes, -1)
			u.Done(nil, 0, g.unanswered(begun, i, err))
			return
		}
		results[i].Verdict = v
	}
	acknowledged := time.Now()
	g.answered(writes)
	g.soon(func(heard bool) {
		g.setOpen(writes, -1)
		if err := g.lostMap(); err != nil { // the master has taken it without knowing the name
			u.Done(nil, 0, outcome.Unknown("%v", err))
			return
		}
		if !heard {
			g.noteUnheard(writes, results, acknowledged)
		}
		answer()
	})
}

// asks reports whether the master has to be asked: it knows no sessions.
func asks(w mbox.Write) bool { return w.Kind != mbox.EndSession }

func (g *Gate) passOne(ctx context.Context, w mbox.Write) (mbox.Verdict, error) {
	v := g.Copy.View()
	cur, ok := v.Get(w.Name)
	switch {
	case !asks(w):
		return mbox.Verdict{}, nil
	case w.Kind == mbox.Remove && !ok:
		return mbox.Verdict{Outcome: mbox.NotExist}, nil
	case w.Kind == mbox.Remove && cur.Index != w.IfIndex,
		w.Kind == mbox.Activate && w.IfIndex != 0 && ok != (w.IfIndex != mbox.IfAbsent),
		w.IfIndex != 0 && ok && cur.Index != w.IfIndex:
		return mbox.Verdict{Outcome: mbox.Changed, Holder: cur.Location}, nil
	case ok && displaces(w, cur, v.Leftover(w.Name, w.Location.Server())):
		return mbox.Verdict{Outcome: mbox.Conflict, Holder: cur.Location}, nil
	case w.Kind == mbox.Remove:
		w.Kind, w.By.Servers = mbox.Delete, []mbox.Server{cur.Location.Server()}
	case w.Kind == mbox.Delete && ok && foreign(w.By, cur): // the stream will not say who it was
		g.refused(w.By.Servers[0], w.Name)
	}
	w.IfIndex = 0
	return g.old.Pass(ctx, w)
}

// displaces reports whether a push claims another server's name without meaning to: its copy is a leftover, or its FIND
// was refused. The old master would give it the name, and then tell the real holder's push to delete the mailbox.
func displaces(w mbox.Write, cur mbox.Entry, leftover bool) bool {
	switch flags := w.By.Flags; {
	case w.Kind != mbox.Activate, cur.Location.Server() == w.Location.Server(),
		flags&(mbox.Sync|mbox.Takeover|mbox.Permissive) != mbox.Sync:
		return false
	case cur.Transfer && flags&mbox.CompleteTransfer != 0:
		return leftover
	default:
		return leftover || flags&mbox.Withheld != 0
	}
}

// foreign reports whether our rules would not let a session delete a record.
func foreign(by mbox.Session, e mbox.Entry) bool {
	return len(by.Servers) > 0 && by.Flags&mbox.Permissive == 0 && !slices.Contains(by.Servers, e.Location.Server())
}

// setOpen notes that rows of these names are our own echo, or are no longer.
func (g *Gate) setOpen(writes []mbox.Write, by int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, w := range writes {
		if by > 0 && w.Kind != mbox.EndSession {
			g.authors[w.Name] = mbox.Session{Identity: w.By.Identity, Peer: w.By.Peer}
		}
		if g.open[w.Name] += by; g.open[w.Name] == 0 {
			delete(g.open, w.Name)
			delete(g.authors, w.Name)
		}
	}
}

// errPhase lets who asks do so again, and then be answered by who decides next.
var errPhase = outcome.NotProposed("the migration phase is changing")

// awaitTurn is mayAsk that waits a little for a master that is away, which the stream finds when it is back. Nobody waits for
// one that hangs, nor while the phase changes.
func (g *Gate) awaitTurn() error {
	if err := g.lostMap(); err != nil {
		return err
	}
	if g.theLine().Err() != nil {
		return errPhase
	}
	err := g.mayAsk()
	for end := time.Now().Add(backWithin); err != nil && time.Now().Before(end); {
		g.mu.Lock()
		back, hangs, holding := g.silent.IsZero(), g.hangs(), g.holding
		g.mu.Unlock()
		switch {
		case back:
			return nil
		case holding:
			return errPhase
		case hangs:
			return err
		}
		select {
		case <-time.After(streamAgain):
		case <-g.ctx.Done():
			return err
		}
	}
	return err
}

// hangs reports that the master, which has been silent for long, takes connections and says nothing. It is called with mu held.
func (g *Gate) hangs() bool {
	return g.state == admin.StreamFollowing || g.state == admin.StreamConnecting && time.Since(g.tried) > time.Second
}

// mayAsk refuses what a master that has been silent for long would not answer. One write a second is tried.
func (g *Gate) mayAsk() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.silent.IsZero() || time.Since(g.silent) < briefly {
		return nil
	}
	if time.Since(g.probed) >= probeEvery {
		g.probed = time.Now()
		return nil
	}
	return outcome.Refuse("the old master has not responded for %s: start it, or run murderctl migrate takeover --old-is-gone", time.Since(g.silent).Round(time.Second))
}

func (g *Gate) answered(writes []mbox.Write) {
	for _, w := range writes {
		if w.Kind != mbox.EndSession {
			g.through(g.serverOf(w))
			g.mu.Lock()
			g.silent = time.Time{}
			g.mu.Unlock()
		}
	}
}

// unanswered says what is known of a unit of which done writes were made, and the next failed.
func (g *Gate) unanswered(begun time.Time, done int, err error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.silent.IsZero() {
		g.silent = begun
	}
	if time.Since(begun) >= waitedLong && time.Since(g.silent) < briefly && g.hangs() {
		g.silent = time.Now().Add(-briefly) // or this unit would come again, and wait as long once more
	}
	g.probed = time.Now()
	text := fmt.Sprintf("the old master: %v", err)
	if done == 0 && errors.Is(err, mbox.ErrUnavailable) {
		if time.Since(g.silent) >= briefly && g.line.Err() == nil {
			return outcome.Refuse("%s", text)
		}
		return outcome.NotProposed("%s", text)
	}
	return outcome.Unknown("%s", text) // who asks again is refused while the master is silent, else looked up
}

// serverOf is the backend that a write is for.
func (g *Gate) serverOf(w mbox.Write) mbox.Server {
	if w.Location != "" {
		return w.Location.Server()
	}
	if len(w.By.Servers) > 0 {
		return w.By.Servers[0]
	}
	cur, _ := g.Copy.View().Get(w.Name)
	return cur.Location.Server()
}

// Read asks for an index that includes everything decided before the call. In "follow" the master has decided, so what
// it has is fetched first.
func (g *Gate) Read(p commit.PendingRead) error {
	return g.readBy(time.Now().Add(backWithin), p)
}

// readBy is Read that waits until a time for a master that has been away for long.
func (g *Gate) readBy(end time.Time, p commit.PendingRead) error {
	g.mu.Lock()
	follow, stopped, full := g.phase.Name == admin.PhaseFollow, g.stopped, len(g.waiting) >= 2*maxHeld
	g.mu.Unlock()
	switch {
	case stopped != nil:
		return stopped
	case full:
		return &outcome.Failure{Class: outcome.ClassBusy, Text: "too many reads are waiting"}
	case !follow:
		return g.Host.Read(p)
	}
	g.afterRound(func(err error) {
		switch {
		case err == nil:
			err = g.Host.Read(p)
		case outcome.ClassOf(err) == outcome.ClassRefused && time.Now().Before(end):
			time.AfterFunc(streamAgain, func() {
				if err := g.readBy(end, p); err != nil {
					p.Done(0, err)
				}
			})
			return
		}
		if err != nil {
			p.Done(0, err)
		}
	})
	return nil
}

// afterRound calls f when all that the master had answered before is in our map, or with the reason why that cannot be
// told. f must not block.
func (g *Gate) afterRound(f func(error)) {
	g.mu.Lock()
	stopped := g.stopped
	if stopped == nil {
		g.waiting = append(g.waiting, f)
	}
	g.mu.Unlock()
	if stopped != nil {
		f(stopped)
		return
	}
	g.asked.give()
}

// soon calls f after a good round, or after streamPatience: without a stream the master's answer counts all the same, and our
// map follows later.
func (g *Gate) soon(f func(heard bool)) {
	patience, cancel := context.WithTimeout(g.theLine(), streamPatience)
	g.passing.Add(1)
	give := func(heard bool) {
		defer g.passing.Done()
		f(heard)
	}
	late := context.AfterFunc(patience, func() { give(false) })
	var ask func()
	ask = func() {
		g.afterRound(func(err error) {
			switch {
			case err == nil && late():
				cancel()
				give(true)
			case patience.Err() == nil:
				time.AfterFunc(streamAgain, ask)
			}
		})
	}
	ask()
}

// theLine ends when nobody waits for the master any more.
func (g *Gate) theLine() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.line
}

// hangUp lets nobody wait for the master, until the function that it returns is called.
func (g *Gate) hangUp() (askAgain func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cutLine()
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.line, g.cutLine = context.WithCancel(g.ctx)
	}
}

// settled waits for a round.
func (g *Gate) settled(ctx context.Context) error {
	c := make(chan error, 1)
	g.afterRound(func(err error) { c <- err })
	select {
	case err := <-c:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (g *Gate) keepRounds(ctx context.Context) {
	tick := time.NewTicker(roundEvery)
	defer tick.Stop()
	for {
		select {
		case <-g.asked:
		case <-tick.C:
			if !g.Phase().Decides() {
				continue
			}
		case <-ctx.Done():
			return
		}
		g.doRound()
	}
}

func (g *Gate) doRound() {
	ctx, cancel := context.WithTimeout(g.theLine(), roundLimit)
	defer cancel()
	g.mu.Lock()
	waiting, err, begun := g.waiting, g.behind(), time.Now()
	g.waiting = nil
	g.round++
	round := g.round
	g.mu.Unlock()
	if err == nil {
		if err = g.old.Noop(ctx); err != nil {
			err = outcome.NotProposed("the old master: %v", err)
		}
	}
	if err == nil {
		g.mu.Lock()
		received := g.received
		g.mu.Unlock()
		if err = g.applied.reach(ctx, received); err != nil {
			err = outcome.NotProposed("records from the old master: %v", err)
		}
	}
	if err == nil {
		g.mu.Lock()
		g.late, g.silent = begun, time.Time{}
		g.heard(begun)
		g.mu.Unlock()
		g.echoed(round)
	}
	for _, f := range waiting {
		f(err)
	}
}

// behind says why our map may not be the master's. It is called with mu held.
func (g *Gate) behind() error {
	switch {
	case g.state == admin.StreamFollowing:
		return nil
	case g.shrunk != nil:
		return g.shrunk
	}
	text := "not following the old master"
	if g.problem != "" {
		text += ": " + g.problem
	}
	if g.state == admin.StreamDump || g.lost.IsZero() || time.Since(g.lost) < briefly {
		return outcome.NotProposed("%s", text) // soon it may be
	}
	return outcome.Refuse("%s", text)
}

func (g *Gate) endRounds(reason error) {
	g.mu.Lock()
	waiting := g.waiting
	g.waiting = nil
	g.mu.Unlock()
	for _, f := range waiting {
		f(reason)
	}
}
