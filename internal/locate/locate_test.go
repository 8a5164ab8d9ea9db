package locate

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

const alice = mbox.Name("user.alice")

var (
	absent   = mbox.Entry{}
	onBe1    = mbox.Entry{Name: alice, Location: "be1!default", State: mbox.Active}
	onBe2    = mbox.Entry{Name: alice, Location: "be2!default", State: mbox.Active}
	creating = mbox.Entry{Name: alice, Location: "be1!default", State: mbox.Reserved}
	moving   = mbox.Entry{Name: alice, Location: "be1!default", State: mbox.Reserved, Transfer: true}
)

// directory holds one record. A barrier replaces the local version with the committed one.
type directory struct {
	mu               sync.Mutex
	local, committed mbox.Entry
	err              error
	hang             bool
	barriers         int
}

type view struct {
	mbox.View
	entry mbox.Entry
}

func (v view) Get(name mbox.Name) (mbox.Entry, bool) { return v.entry, v.entry.Name == name }

func (d *directory) View() mbox.View {
	d.mu.Lock()
	defer d.mu.Unlock()
	return view{entry: d.local}
}

func (d *directory) Barrier(ctx context.Context) (uint64, error) {
	if d.hang {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.barriers++; d.err == nil {
		d.local = d.committed
	}
	return 0, d.err
}

func TestLookup(t *testing.T) {
	noQuorum := errors.New("no quorum")
	for _, c := range []struct {
		name             string
		local, committed mbox.Entry
		confirm          bool
		err              error
		status           Status
		server           mbox.Server
		barriers         int
	}{
		{name: "hit", local: onBe1, committed: onBe2, status: Found, server: "be1"},
		{name: "hit without a quorum", local: onBe1, err: noQuorum, status: Found, server: "be1"},
		{name: "confirmed hit", local: onBe1, committed: onBe2, confirm: true, status: Found, server: "be2", barriers: 1},
		{name: "created through another node", committed: onBe2, status: Found, server: "be2", barriers: 1},
		{name: "miss", status: NotFound, barriers: 1},
		{name: "miss without a quorum", err: noQuorum, status: Unavailable, barriers: 1},
		{name: "creating", local: creating, committed: creating, status: Creating, server: "be1", barriers: 1},
		{name: "moving", local: moving, committed: moving, status: Moving, server: "be1", barriers: 1},
		{name: "moved", local: moving, committed: onBe2, status: Found, server: "be2", barriers: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := &directory{local: c.local, committed: c.committed, err: c.err}
			find := Locator{Directory: dir}.Find
			if c.confirm {
				find = Locator{Directory: dir}.Confirm
			}
			r := find(t.Context(), alice)
			if r.Status != c.status || r.Server() != c.server || dir.barriers != c.barriers {
				t.Errorf("got %+v after %d barriers", r, dir.barriers)
			}
			if failed := errors.Is(r.Err, mbox.ErrUnavailable) && errors.Is(r.Err, noQuorum); failed != (c.status == Unavailable) {
				t.Errorf("got error %v", r.Err)
			}
		})
	}
}

func TestWaitForMove(t *testing.T) {
	for _, c := range []struct {
		next   mbox.Entry
		status Status
		took   time.Duration
	}{{onBe2, Found, time.Second}, {absent, NotFound, time.Second}, {moving, Moving, 5 * time.Second}, {creating, Moving, 5 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			dir := &directory{local: moving, committed: moving}
			changed := make(chan struct{}, 1)
			time.AfterFunc(time.Second, func() {
				dir.mu.Lock()
				defer dir.mu.Unlock()
				dir.local = c.next
				changed <- struct{}{}
			})
			l := Locator{Directory: dir, MoveWait: 5 * time.Second, Changed: func() <-chan struct{} { return changed }}
			began := time.Now()
			if r := l.Find(t.Context(), alice); r.Status != c.status || time.Since(began) != c.took {
				t.Errorf("after a change to %+v: got %+v in %v", c.next, r, time.Since(began))
			}
		})
	}
}

func TestBarrierEndsWithTimeoutOrContext(t *testing.T) {
	for _, limited := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := Locator{Directory: &directory{hang: true}, Timeout: time.Second}
			ended := make(chan struct{}, 2)
			if limited {
				l.Limiter = NewLimiter(l.Directory, time.Minute, func(time.Duration, error) { ended <- struct{}{} })
				defer func() { <-ended; <-ended }()
			}
			began := time.Now()
			if r := l.Find(t.Context(), alice); !errors.Is(r.Err, context.DeadlineExceeded) || time.Since(began) != time.Second {
				t.Errorf("got %+v in %v", r, time.Since(began))
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if r := l.Find(ctx, alice); !errors.Is(r.Err, context.Canceled) {
				t.Errorf("got %+v", r)
			}
		})
	}
}
