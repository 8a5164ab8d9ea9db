package storage

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/outcome"
)

const (
	storeAlarm = 3 * time.Second
	storeLimit = 10 * time.Second
)

// watchdog ends the process when the log store fails or hangs. The library would go on: with a full
// disk a leader keeps winning elections that it cannot use, and with a hanging disk it keeps sending
// heartbeats, so that nobody else may lead.
type watchdog struct {
	inner LogAndStable
	log   *slog.Logger
	exit  func(code int, reason string)
	// observe hears how long each call took.
	observe func(what string, dur time.Duration)
	alarm   time.Duration // age of a call that is worth a line in the log
	limit   time.Duration // age of a call that ends the process

	mu      sync.Mutex
	calls   map[uint64]call
	next    uint64
	alarmed bool
	slowest time.Duration // of the calls that have ended since start

	done chan struct{}
	wg   sync.WaitGroup
}

type call struct {
	what  string
	begun time.Time
}

func newWatchdog(inner LogAndStable, log *slog.Logger, exit func(int, string)) *watchdog {
	g := &watchdog{inner: inner, log: log, exit: exit, alarm: storeAlarm, limit: storeLimit,
		observe: func(string, time.Duration) {}, calls: make(map[uint64]call), done: make(chan struct{})}
	return g
}

func (g *watchdog) start() { g.wg.Go(g.watch) }

func (g *watchdog) stop() {
	close(g.done)
	g.wg.Wait()
}

// oldest is the age of the longest call under way.
func (g *watchdog) oldest(now time.Time) (what string, age time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.calls {
		if d := now.Sub(c.begun); d > age {
			what, age = c.what, d
		}
	}
	return what, age
}

func (g *watchdog) interval() time.Duration { return g.alarm / 12 }

func (g *watchdog) watch() {
	tick := time.NewTicker(g.interval())
	defer tick.Stop()
	for last := time.Now(); ; {
		select {
		case <-g.done:
			return
		case <-tick.C:
		}

		now := time.Now()
		g.discountPause(last, now)
		last = now

		what, age := g.oldest(now)
		switch {
		case age > g.limit:
			g.fail(what, fmt.Errorf("no response from the disk for %s", age.Round(time.Second)))
			return
		case age > g.alarm && !g.alarmed:
			g.alarmed = true
			g.log.Error("log store is not responding", "cmd", what, "dur", age,
				"hint", "check this host's load, and run murderctl node check-disk")
		case age <= g.alarm:
			g.alarmed = false
		}
	}
}

// discountPause takes a long gap between two checks off the age of pending calls. The process was not running then, as in a
// paused virtual machine, so the disk may have responded at once. It sent no heartbeats either, so another node could lead.
func (g *watchdog) discountPause(last, now time.Time) {
	pause := now.Sub(last) - g.interval()
	if pause < g.interval() {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	for id, c := range g.calls {
		c.begun = c.begun.Add(min(pause, now.Sub(c.begun)))
		g.calls[id] = c
	}
}

// fail does not wait for anything that might wait for the disk.
func (g *watchdog) fail(what string, err error) {
	reason := fmt.Sprintf("log store: %s failed: %v; stopping this coordinator so that another can lead", what, err)
	g.log.Error("log store failed; stopping this coordinator so that another can lead", "cmd", what, "err", err)
	g.exit(outcome.ExitStore, reason)
}

// do runs a call that must not fail.
func (g *watchdog) do(what string, f func() error) error {
	err := g.timed(what, f)
	if err != nil {
		g.fail(what, err)
	}
	return err
}

// timed runs a call that must not hang.
func (g *watchdog) timed(what string, f func() error) error {
	g.mu.Lock()
	g.next++
	id, begun := g.next, time.Now()
	g.calls[id] = call{what, begun}
	g.mu.Unlock()
	err := f()
	g.mu.Lock()
	delete(g.calls, id)
	dur := time.Since(begun)
	g.slowest = max(g.slowest, dur)
	g.mu.Unlock()
	g.observe(what, dur)
	return err
}

func (g *watchdog) FirstIndex() (i uint64, err error) {
	err = g.do("reading the first index", func() error { i, err = g.inner.FirstIndex(); return err })
	return i, err
}

func (g *watchdog) LastIndex() (i uint64, err error) {
	err = g.do("reading the last index", func() error { i, err = g.inner.LastIndex(); return err })
	return i, err
}

// GetLog may fail without harm: the entry may have been compacted away. It must not hang either: a leader that
// reads what a follower lacks would go on sending heartbeats.
func (g *watchdog) GetLog(index uint64, log *raft.Log) error {
	return g.timed("reading an entry", func() error { return g.inner.GetLog(index, log) })
}

func (g *watchdog) StoreLog(log *raft.Log) error { return g.StoreLogs([]*raft.Log{log}) }

func (g *watchdog) StoreLogs(logs []*raft.Log) error {
	return g.do("writing entries", func() error { return g.inner.StoreLogs(logs) })
}

// deleteStep is how many entries one transaction removes: a big one would block all writes meanwhile.
const deleteStep = 4096

// DeleteRange removes old entries in steps. A tail that conflicts with the leader's goes in one
// transaction: a crash half-way would leave a hole in the log.
func (g *watchdog) DeleteRange(first, last uint64) error {
	oldest, err := g.FirstIndex()
	if err != nil {
		return err
	}
	newest, err := g.LastIndex()
	if err != nil {
		return err
	}
	for first <= last {
		end := last
		if first <= oldest && last < newest {
			end = min(last, first+deleteStep-1)
			oldest = end + 1
		}
		if err := g.do("deleting entries", func() error { return g.inner.DeleteRange(first, end) }); err != nil {
			return err
		}
		first = end + 1
	}
	return nil
}

func (g *watchdog) Set(key, value []byte) error {
	return g.do("writing "+string(key), func() error { return g.inner.Set(key, value) })
}

func (g *watchdog) SetUint64(key []byte, value uint64) error {
	return g.do("writing "+string(key), func() error { return g.inner.SetUint64(key, value) })
}

// Get and GetUint64 report a missing key as an error, which is no failure.
func (g *watchdog) Get(key []byte) (value []byte, err error) {
	err = g.timed("reading "+string(key), func() error { value, err = g.inner.Get(key); return err })
	return value, err
}

func (g *watchdog) GetUint64(key []byte) (value uint64, err error) {
	err = g.timed("reading "+string(key), func() error { value, err = g.inner.GetUint64(key); return err })
	return value, err
}

// Hanging returns the oldest call to the log on disk that is under way, and whether it takes too long. Without a log on
// disk ok is false.
func (s *Stores) Hanging(now time.Time) (what string, age time.Duration, hangs, ok bool) {
	if s.watchdog == nil {
		return "", 0, false, false
	}
	what, age = s.watchdog.oldest(now)
	return what, age, age > storeAlarm, true
}

// Observe is told how long each call to the log on disk takes. It must be called before the log is used.
func (s *Stores) Observe(f func(what string, dur time.Duration)) {
	if s.watchdog != nil {
		s.watchdog.observe = f
	}
}
