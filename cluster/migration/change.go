package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// holdLimit is how long writes may wait for a change of phase; if that is too short nothing changes.
	holdLimit = 900 * time.Millisecond
	holdTries = 3
	// directQuiet is how long no backend may have written to the master itself before this cluster decides.
	directQuiet = 10 * time.Second
	finalQuiet  = 24 * time.Hour
	// payPatience is how long the master may take no name before a rollback is given up.
	payPatience = 90 * time.Second // more than reconnectLate
	askLimit    = 5 * time.Second
)

// plan is a change of phase: what it does, and what stands against it.
type plan struct {
	from, next Phase
	admin.MigrationAnswer
	gone     bool // the master, for good: nobody waits for its answer
	carryOut func(ctx context.Context) error
}

func (p *plan) say(format string, args ...any) { p.Plan = append(p.Plan, fmt.Sprintf(format, args...)) }

func (p *plan) against(level, subject, next, format string, args ...any) {
	p.Obstacles = append(p.Obstacles, admin.Obstacle{Level: level, Subject: subject, Next: next, Detail: fmt.Sprintf(format, args...)})
}

// stands reports whether anything forbids the plan.
func (p *plan) stands() bool {
	return slices.ContainsFunc(p.Obstacles, func(o admin.Obstacle) bool { return o.Level != admin.ObstacleNote })
}

// Change plans or makes a change of phase. What was done before is no error: a command may be repeated.
func (g *Gate) Change(ctx context.Context, do string, req admin.MigrationRequest) (admin.MigrationAnswer, error) {
	if g.old == nil && do != admin.MigrateFinalize && do != admin.MigrateAbort {
		return admin.MigrationAnswer{}, outcome.Refuse("the leader's configuration has no [migration] section: configure the old master on every coordinator and restart them")
	}
	select {
	case <-g.running:
	case <-ctx.Done():
		return admin.MigrationAnswer{}, ctx.Err()
	}
	select {
	case g.changing <- struct{}{}:
		defer func() { <-g.changing }()
	default:
		return admin.MigrationAnswer{}, outcome.Refuse("another migration step is in progress: see murderctl migrate status")
	}
	p := &plan{from: g.Phase()}
	p.Index = p.from.Index
	p.next = Phase{Master: p.from.Master, By: req.By, Since: g.Now().Unix(), Whole: p.from.Whole}
	var err error
	switch do {
	case admin.MigrateFollow:
		err = g.planFollow(ctx, p, req)
	case admin.MigrateTakeover:
		err = g.planTakeover(ctx, p, req)
	case admin.MigrateRollback:
		err = g.planRollback(ctx, p, req)
	case admin.MigrateFinalize:
		err = g.planFinalize(ctx, p)
	case admin.MigrateAbort:
		err = g.planAbort(p)
	default:
		err = outcome.Refuse("unknown request %q", do)
	}
	if err != nil {
		return admin.MigrationAnswer{}, err
	}
	switch {
	case p.carryOut == nil: // done before
		p.Applied = true
	case !req.Apply || p.stands():
	case req.Index != p.Index:
		return admin.MigrationAnswer{}, outcome.Refuse("the phase has changed since the plan was shown: review the plan again")
	default:
		if err := p.carryOut(ctx); err != nil {
			return admin.MigrationAnswer{}, err
		}
		p.Applied = true
		g.Log.Warn("migration phase changed", "from", p.from.Name, "to", p.next.Name, "by", req.By, "held", p.Held)
	}
	p.Status = g.Status()
	return p.MigrationAnswer, nil
}

// errTooLong says that a phase has not changed because writes would have had to wait for too long.
var errTooLong = fmt.Errorf("writes would have been held for longer than %s, so nothing was changed: try again", holdLimit)

// shift holds writes, does what has to be done meanwhile, and changes the phase. On a busy machine it tries again.
func (g *Gate) shift(p *plan, before func(context.Context) error) error {
	for tries := 1; ; tries++ {
		err := g.shiftOnce(p, before)
		if !errors.Is(err, errTooLong) {
			return err
		}
		if tries == holdTries {
			return outcome.Refuse("%v", err)
		}
		select {
		case <-time.After(holdLimit):
		case <-g.ctx.Done():
		}
	}
}

func (g *Gate) shiftOnce(p *plan, before func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(g.ctx, holdLimit)
	defer cancel()
	begun := time.Now()
	defer g.letGo()
	if p.gone {
		defer g.hangUp()()
	}
	err := g.hold(ctx)
	if err == nil && before != nil {
		err = before(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", errTooLong, err)
	}
	g.turn.Lock()
	defer g.turn.Unlock()
	err = g.change(g.ctx, p.from, p.next)
	p.Held = time.Since(begun)
	return err
}

func (g *Gate) planFollow(ctx context.Context, p *plan, req admin.MigrationRequest) error {
	p.next.Name, p.next.Whole = admin.PhaseFollow, false
	switch p.from.Name {
	case admin.PhaseFollow:
		if req.AllowShrink {
			g.awaitStream(ctx)
		}
		switch err := g.lostMap(); {
		case err == nil:
			p.say("this cluster already follows the old master")
		case req.AllowShrink:
			p.say("the old master's map is accepted as it is, although %v", err)
			p.carryOut = func(context.Context) error { return g.end(p) }
		default:
			return outcome.Refuse("this cluster already follows the old master, but %v: %s", err, admin.Sentence(shrunkSteps))
		}
		return nil
	case admin.PhaseLead:
		return outcome.Refuse("this cluster is authoritative: murderctl migrate rollback makes the old master authoritative again")
	}
	v := g.Copy.View()
	if without := g.Without(); len(without) > 0 {
		return outcome.Refuse("%s could become the leader but does not know the old master: add [migration] to its configuration and restart it", strings.Join(without, ", "))
	}
	asked, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	if _, _, err := g.old.Find(asked, "user"); err != nil {
		return outcome.Refuse("cannot follow the old master: %v", err)
	}
	master, software, mechanism := g.old.About()
	p.next.Master = master
	p.say("old master %s (%s), authenticated with %s", master, software, mechanism)
	p.say("its map is imported and it stays authoritative; this cluster forwards backends' writes to it")
	p.next.Inherit = true
	p.say("frontends will log in at the servers in that map; murderctl doctor then lists those that are not registered")
	if n := v.Len(); n > 0 {
		p.say("the %d records in this cluster are replaced by the old master's", n)
	}
	p.carryOut = func(ctx context.Context) error { return g.follow(ctx, p, req) }
	return nil
}

// follow looks at a whole dump before anything is written.
func (g *Gate) follow(ctx context.Context, p *plan, req admin.MigrationRequest) error {
	ended := make(chan error, 1)
	g.mu.Lock()
	g.probe, g.complete = ended, time.Time{} // what differs since an earlier migration is nobody's direct write
	g.mu.Unlock()
	g.wanted.give()
	begun := false
	defer func() {
		if !begun {
			g.mu.Lock()
			g.probe, g.dump, g.rows = nil, nil, nil
			received := g.received
			g.mu.Unlock()
			g.applied.set(received)
			g.restartStream()
		}
	}()
	select {
	case err := <-ended:
		if err != nil {
			return outcome.Refuse("cannot follow the old master: %v", err)
		}
	case <-ctx.Done():
		return ctx.Err()
	case <-g.ctx.Done():
		return outcome.NotProposed("this node is no longer the leader")
	}
	g.mu.Lock()
	d := g.dump
	g.mu.Unlock()
	if err := g.plausible(d, req.AllowShrink); err != nil {
		return err
	}
	changes, upTo := changesAfter(g.Copy.View(), d.since) // a walk over the whole map: no write waits for it
	err := g.shift(p, func(ctx context.Context) error {
		if len(changes) == 0 && g.Copy.View().Index() > upTo {
			var err error
			if changes, _, err = g.Copy.Since(ctx, upTo); err != nil {
				return err
			}
		}
		if len(changes) > 0 {
			return fmt.Errorf("%s was changed in this cluster during the dump", changes[0].Name)
		}
		return nil
	})
	begun = err == nil
	return err
}

// plausible refuses a dump that would take most of our map away, and one of another murder.
func (g *Gate) plausible(d *dump, allowShrink bool) error {
	v := g.Copy.View()
	if err := mostly(d.missing(v), half, v); err != nil && !allowShrink {
		return outcome.Refuse("%v: check that it is the right master and that its map is complete; --allow-shrink accepts its map as it is", err)
	}
	known := g.Backends()
	if len(known) == 0 || len(d.servers) == 0 || slices.ContainsFunc(known, func(s mbox.Server) bool { _, ok := d.servers[s]; return ok }) {
		return nil
	}
	var there []string
	for s := range d.servers {
		there = append(there, string(s))
	}
	slices.Sort(there)
	return outcome.Refuse("this is the master of another Murder: its mailboxes are on %s, but this cluster's backends are %s", strings.Join(there[:min(3, len(there))], ", "), known[0])
}

func (d *dump) missing(v *fsm.View) (n int) {
	v.Ascend("", func(e mbox.Entry) bool {
		if d.lacks(e) {
			n++
		}
		return true
	})
	return n
}

func (g *Gate) planTakeover(ctx context.Context, p *plan, req admin.MigrationRequest) error {
	p.next.Name = admin.PhaseLead
	switch p.from.Name {
	case admin.PhaseLead:
		if p.from.apart(g.Copy.View()) {
			g.planReunion(p)
			return nil
		}
		p.say("this cluster is already authoritative")
		return nil
	case admin.PhaseFollow:
	default:
		return outcome.Refuse("this cluster follows no master: start with murderctl migrate follow")
	}
	p.gone = req.OldIsGone
	against := admin.ObstacleNote // a dead master's backends cannot wait for one of them
	if !req.OldIsGone {
		against = admin.ObstacleStop
		g.awaitStream(ctx)
	}
	g.lookAtSignOns(ctx)
	s := g.Status()
	answers := s.Stream == admin.StreamFollowing && g.settledSoon(ctx) == nil
	switch {
	case !p.from.Whole:
		p.against(admin.ObstacleStop, "", "murderctl migrate status", "the map has never been complete: %s", orElse(s.Problem, "the first dump is being imported"))
	case !req.OldIsGone && !answers:
		p.against(admin.ObstacleStop, p.from.Master, "start it, or run murderctl migrate takeover --old-is-gone if it is permanently lost",
			"not following the old master: %s", orElse(s.Problem, "it does not respond"))
	case req.OldIsGone && answers:
		p.against(admin.ObstacleStop, p.from.Master, "murderctl migrate takeover", "the old master still responds, so it is not gone")
	}
	if !req.OldIsGone {
		g.mu.Lock()
		watched := time.Since(g.complete)
		g.mu.Unlock()
		if answers && watched < g.quiet {
			p.against(admin.ObstacleWait, "", "repeat the command in a few seconds", "the leader has followed the old master for only %s and does not know yet which backends write there", watched.Round(time.Second))
		}
		g.directs(p, s, g.quiet, "switch its writes to this cluster: change the DNS name in its mupdate_server, or use the rule from murderctl migrate redirect")
	}
	g.strangers(p, s, against)
	g.shutOut(p, s, against)
	p.say("this cluster becomes authoritative and sends every change to the old master")
	p.say("writes are held for less than a second; murderctl migrate rollback reverses this at any time")
	p.carryOut = func(context.Context) error {
		return g.shift(p, func(ctx context.Context) error {
			if req.OldIsGone {
				return g.adoptLastWords(ctx)
			}
			return g.settled(ctx)
		})
	}
	return nil
}

// awaitStream gives a leader that has just begun the time to follow the master.
func (g *Gate) awaitStream(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	for ctx.Err() == nil {
		switch g.Status().Stream {
		case admin.StreamFollowing, admin.StreamBroken:
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

func (g *Gate) settledSoon(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, holdLimit)
	defer cancel()
	return g.settled(ctx)
}

func (g *Gate) planRollback(ctx context.Context, p *plan, req admin.MigrationRequest) error {
	p.next.Name, p.next.Whole = admin.PhaseFollow, !req.AcceptOld
	switch p.from.Name {
	case admin.PhaseFollow:
		p.say("the old master is already authoritative")
		return nil
	case admin.PhaseLead:
	default:
		return outcome.Refuse("there is nothing to roll back to: the old master is not used in this phase")
	}
	asked, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	if _, _, err := g.old.Find(asked, "user"); err != nil {
		p.against(admin.ObstacleStop, p.from.Master, "start the old master, then repeat the command", "the old master does not respond: %v", err)
	}
	if req.AcceptOld {
		if !req.AllowShrink && !p.stands() {
			if err := g.compareList(ctx); err != nil {
				return err
			}
		}
		p.say("the old master's map is accepted as it is: changes made only in this cluster are lost")
		p.carryOut = func(context.Context) error { return g.end(p) }
		return nil
	}
	g.undecided(p)
	if owed := g.Status().Owed; owed > 0 {
		p.say("the old master first receives %d changes that it has missed", owed)
	}
	p.say("the old master becomes authoritative; backends need no reconfiguration")
	p.carryOut = func(ctx context.Context) error {
		g.tellHolds(true) // of most of them while nobody waits
		defer g.tellHolds(false)
		if err := g.paid(ctx); err != nil {
			return err
		}
		return g.shift(p, g.squareUp)
	}
	return nil
}

// paid waits until hardly anything is owed to the master. Who has asked may have gone meanwhile, so it does not wait for a
// master that takes nothing.
func (g *Gate) paid(ctx context.Context) error {
	const little = 100 // are written within the time for which writes may wait
	brought, took := g.hasBrought(), time.Now()
	for {
		s := g.Status()
		if s.Owed < little && s.Stream == admin.StreamFollowing {
			return nil
		}
		if n := g.hasBrought(); n != brought {
			brought, took = n, time.Now()
		}
		if time.Since(took) > payPatience {
			return outcome.Refuse("%d changes are pending for the old master, and it has accepted none for %s (%s): nothing was changed", s.Owed, payPatience, orElse(s.Problem, s.Stream))
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return outcome.Refuse("%d changes are still pending for the old master, whose stream is %s (%s): nothing was changed", s.Owed, s.Stream, s.Problem)
		case <-g.ctx.Done():
			return outcome.NotProposed("this node is no longer the leader")
		}
	}
}

// hasBrought counts the names that the master has taken.
func (g *Gate) hasBrought() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.brought
}

// squareUp makes the master's map ours to the last name, while writes wait.
func (g *Gate) squareUp(ctx context.Context) error {
	if err := g.noted.reach(ctx, g.Copy.View().Index()); err != nil {
		return err
	}
	// Again, for those that were being judged before. Two rounds, for what the first has brought may have to be judged.
	g.tellHolds(true)
	for clean := 0; clean < 2; clean++ {
		if err := g.settled(ctx); err != nil {
			return err
		}
		g.mu.Lock()
		if len(g.debts) > 0 || len(g.answers) > 0 {
			clean = -1
		}
		g.mu.Unlock()
	}
	return nil
}

func (g *Gate) planFinalize(ctx context.Context, p *plan) error {
	p.next.Name = admin.PhaseFinal
	switch p.from.Name {
	case admin.PhaseFinal:
		p.say("the migration is already finished")
		return nil
	case admin.PhaseLead:
	default:
		return outcome.Refuse("this cluster is not authoritative yet: run murderctl migrate takeover")
	}
	g.lookAtFrontends(ctx)
	g.lookAtSignOns(ctx)
	s := g.Status()
	for _, f := range s.Frontends {
		if !f.Follows {
			p.against(admin.ObstacleStop, f.Name, nextFrontend, "%s does not follow this cluster: it would bounce mail for new users%s", f.Name, inBrackets(f.Problem))
		}
	}
	g.strangers(p, s, admin.ObstacleStop)
	if s.Owed > 0 {
		p.against(admin.ObstacleNote, "", "", "the old master is out of date for %d names", s.Owed)
	}
	g.undecided(p)
	g.recall(&s)
	g.directs(p, s, finalQuiet, "switch its writes to this cluster, and finalize after a day without any: after finalizing, such writes are lost")
	p.say("the old master receives no more changes and can be stopped; this cannot be undone")
	if len(s.Frontends) == 0 {
		p.say("Cyrus frontends that still follow it would bounce mail for new users: switch them to this cluster first")
	}
	p.carryOut = func(context.Context) error { return g.end(p) }
	return nil
}

func (g *Gate) planAbort(p *plan) error {
	p.next = Phase{}
	switch p.from.Name {
	case admin.PhaseNone:
		p.say("there is no migration")
		return nil
	case admin.PhaseFollow:
	case admin.PhaseFinal:
		return outcome.Refuse("the migration is finished: there is nothing to abort")
	default:
		return outcome.Refuse("this cluster is authoritative: run murderctl migrate rollback first")
	}
	for _, b := range g.Status().Backends {
		if ago := time.Since(b.Through.Last); b.Through.Count > 0 && ago < g.quiet {
			p.against(admin.ObstacleWait, b.Server, "switch its writes back to the old master", "%s wrote through this cluster %s ago", b.Server, ago.Round(time.Second))
		}
	}
	p.say("this cluster stops following the old master and keeps its copy of the map")
	p.say("switch every backend back to the old master first: writes sent to this cluster will no longer reach it")
	p.carryOut = func(context.Context) error { return g.end(p) }
	return nil
}

// end changes the phase, after which the stream ends or begins anew.
func (g *Gate) end(p *plan) error {
	err := g.shift(p, nil)
	if err == nil {
		g.restartStream()
	}
	return err
}

func orElse(s, def string) string {
	if s == "" {
		return def
	}
	return s
}
