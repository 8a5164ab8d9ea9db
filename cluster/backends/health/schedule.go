package health

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"murder/internal/sleep"
)

// Tick is the unit of the schedule that all of a node's routine probes share.
const Tick = 250 * time.Millisecond

// Probe is one kind of background test. K names a target, F has one round's facts about it, and S lasts between the rounds.
// Each run has its own goroutine, so a target that hangs delays no other.
type Probe[K comparable, F, S any] struct {
	Every  time.Duration // between two rounds; a multiple of Tick
	Jitter float64       // by how much Turn.Pace may be below 1
	Lock   sync.Locker   // guards Slots

	// Targets begins a round, which forgets all other targets. Nil skips the round.
	Targets func() map[K]F
	// Due runs with Lock held, even during a run. No second run of a target starts then.
	Due func(K, F, *Slot[S]) bool
	Run func(context.Context, K, F, *Slot[S])

	Slots map[K]*Slot[S]

	spread  bool // even routine runs begin on all frontends together
	overlap bool // a run that is due starts during another
	monitor *Monitor
}

// Slot is what a Probe knows about one target.
type Slot[S any] struct {
	Turn
	State S
	done  chan struct{} // closed when the latest run ends
}

// Turn is a target's place in the schedule.
type Turn struct {
	Added        time.Time
	Began, Ended time.Time // the latest run
	Running      int
	Pace         float64 // shortens long intervals, so that frontends drift apart
}

// Shorten applies Pace to an interval.
func (t Turn) Shorten(interval time.Duration) time.Duration {
	return time.Duration(t.Pace * float64(interval))
}

// task is a part of the schedule. It must not block.
type task struct {
	every time.Duration
	run   func()
}

// runSchedule runs the tasks of each tick in the order of their registration.
func (m *Monitor) runSchedule(ctx context.Context) {
	for elapsed, tick := time.Duration(0), time.Tick(Tick); ; elapsed += Tick {
		for _, t := range m.tasks {
			if elapsed%t.every == 0 {
				t.run()
			}
		}

		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// Register adds a probe to the schedule of a node that is being opened.
func (p *Probe[K, F, S]) Register(m *Monitor) {
	p.monitor, p.Slots = m, make(map[K]*Slot[S])
	m.tasks = append(m.tasks, task{p.Every, func() { p.round(p.spread, p.Due) }})
}

// slot returns a target's slot, which may be new. The caller holds Lock.
func (p *Probe[K, F, S]) slot(target K) *Slot[S] {
	if p.Slots[target] == nil {
		p.Slots[target] = &Slot[S]{Turn: Turn{Added: time.Now(), Pace: 1 - p.Jitter*rand.Float64()}}
	}
	return p.Slots[target]
}

// round starts the runs that are due, and returns them with those that it has joined. together means that all frontends do this now.
func (p *Probe[K, F, S]) round(together bool, due func(K, F, *Slot[S]) bool) (running runs) {
	targets := p.Targets()
	if targets == nil {
		return nil
	}

	p.Lock.Lock()
	defer p.Lock.Unlock()
	maps.DeleteFunc(p.Slots, func(target K, _ *Slot[S]) bool { _, stays := targets[target]; return !stays })
	for target, facts := range targets {
		s := p.slot(target)
		if !due(target, facts, s) {
			continue
		}
		if s.Running == 0 || p.overlap {
			p.start(target, facts, s, together)
		}
		running = append(running, s.done)
	}
	return running
}

func (p *Probe[K, F, S]) start(target K, facts F, s *Slot[S], together bool) {
	var delay time.Duration
	if together {
		delay = p.monitor.watcher.roster.Load().spread()
	}
	done := make(chan struct{})
	s.Began, s.Running, s.done = time.Now(), s.Running+1, done

	p.monitor.host.Go(func(ctx context.Context) {
		defer close(done)
		if sleep.For(ctx, delay) {
			p.Run(ctx, target, facts, s)
		}

		p.Lock.Lock()
		defer p.Lock.Unlock()
		s.Ended, s.Running = time.Now(), s.Running-1
	})
}

// runs has a channel for each run, which is closed when it ends.
type runs []chan struct{}

func (r runs) await(ctx context.Context) {
	for _, done := range r {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}
