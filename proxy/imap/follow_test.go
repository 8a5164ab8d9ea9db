package imap

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
	"murder/internal/placement"
)

// slowMap is a map whose walk takes as long as a test wants.
type slowMap struct {
	*memory
	walking, onward chan struct{}
}

type slowView struct {
	mbox.View
	m *slowMap
}

func (m *slowMap) View() mbox.View { return slowView{m.memory.View(), m} }

func (v slowView) Ascend(from mbox.Name, yield func(mbox.Entry) bool) {
	v.m.walking <- struct{}{}
	<-v.m.onward
	v.View.Ascend(from, yield)
}

func (m *slowMap) Changes(ctx context.Context, after uint64) ([]mbox.Change, uint64, error) {
	return nil, 0, mbox.ErrLagged
}

// While a large map is walked anew, nobody waits for it: listings and placement go by what was known before.
func TestWalkOfTheMapStopsNobody(t *testing.T) {
	m := &slowMap{memory: newMemory(), walking: make(chan struct{}), onward: make(chan struct{})}
	m.set("user.bob", "b1!default", "bob\tl\tanyone\tl\t")
	f := newFollower(m, mbox.Namespace{}, newWarmPool(0, nil, nil))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); f.run(ctx) }()
	<-m.walking
	m.onward <- struct{}{}
	<-m.walking // the second, in which it stops
	if f.population()["b1"] != 1 || !f.others("alice", nil).has("user.bob") || !f.holds("b1!default") {
		t.Error("what was known before has been forgotten")
	}
	cancel()
	m.onward <- struct{}{}
	<-ended
}

// heldMap tells of no change while it is held.
type heldMap struct {
	*memory
	held <-chan struct{}
}

func (m heldMap) Changes(ctx context.Context, after uint64) ([]mbox.Change, uint64, error) {
	select {
	case <-m.held:
		return m.memory.Changes(ctx, after)
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

// While the tables of who is let in where are behind the map, LIST waits for them: without shared mailboxes the answer
// would be wrong, and a walk of a large map for everybody who asks would keep the tables from ever being built. What
// is the user's own waits for nothing.
func TestListWaitsForGrants(t *testing.T) {
	t.Parallel()
	var held chan struct{}
	behind := func(cfg *Config) {
		held = make(chan struct{})
		cfg.Directory = heldMap{cfg.Directory.(*memory), held}
	}
	inVirtualTime(t, rigOptions{config: []func(*Config){behind}}, func(t *testing.T, r *rig) {
		d := r.login("A", "alice")
		d.send(`x LIST "" "Shared Folders/*"`)
		d.until("x")
		r.dir.set("new", "b2!default", "anyone\tlr\t")
		takes(t, atOnce, atOnce, "an own folder", func() {
			d.send(`o LIST INBOX/ "*"`)
			d.until("o")
		})
		takes(t, grantsLimit, grantsLimit+time.Second, "a list that does not come", func() {
			d.send(`y LIST "" "Shared Folders/*"`)
			d.expect("y NO [UNAVAILABLE]...")
		})
		time.AfterFunc(5*time.Second, func() { close(held) })
		takes(t, 5*time.Second, 6*time.Second, "one that comes late", func() {
			d.send(`z LIST "" "Shared Folders/n*"`)
			d.expect(`* LIST (\HasNoChildren) "/" "Shared Folders/new"`)
			d.expect("z OK ...")
		})
	})
}

// lateTables runs a test in which the tables stop following the map until release is called.
func lateTables(t *testing.T, o rigOptions, test func(t *testing.T, r *rig, release func())) {
	var held chan struct{}
	o.config = append(o.config, func(cfg *Config) {
		held = make(chan struct{})
		cfg.Directory = heldMap{cfg.Directory.(*memory), held}
	})
	inVirtualTime(t, o, func(t *testing.T, r *rig) {
		synctest.Wait()
		test(t, r, func() { close(held) })
	})
}

func TestAppendLimitWaitsForGrants(t *testing.T) {
	t.Parallel()
	lateTables(t, rigOptions{stubs: lowerLimitOnB2}, func(t *testing.T, r *rig, release func()) {
		r.meetBackends()
		r.dir.set("new", "b1!default", "bob\tlri\t")
		if got := r.appendLimit("carol"); got != "" {
			t.Errorf("carol is promised %q, although her shared folders are unknown", got)
		}

		time.AfterFunc(time.Second, release)
		if got := r.appendLimit("carol"); got != "500" {
			t.Errorf("carol is promised %q", got)
		}
		if got := r.appendLimit("bob"); got != "" {
			t.Errorf("bob is promised %q", got)
		}
	})
}

func TestPartitionNameWaitsForCounts(t *testing.T) {
	t.Parallel()
	lateTables(t, rigOptions{}, func(t *testing.T, r *rig, release func()) {
		d := r.login("A", "cyrus")
		r.dir.set("archive", "b1!slow", "")
		d.send("x CREATE user/alice/Old slow")
		d.expect("x NO [UNAVAILABLE] ...")

		time.AfterFunc(time.Second, release)
		d.send("x CREATE user/alice/Old slow")
		d.expect("x OK ...")
	})
}

func TestPlacementWaitsForCounts(t *testing.T) {
	t.Parallel()
	fewest := func(cfg *Config) { cfg.Placement.Policy = placement.LeastMailboxes }
	lateTables(t, rigOptions{config: []func(*Config){fewest}}, func(t *testing.T, r *rig, release func()) {
		for i := range 10 {
			r.dir.set(mbox.Name(fmt.Sprint("new", i)), "b1!default", "")
		}

		time.AfterFunc(time.Second, release)
		if got := r.srv.place.order(r.srv, "user.dave"); got[0] != "b2" {
			t.Errorf("the order is %v", got)
		}
	})
}
