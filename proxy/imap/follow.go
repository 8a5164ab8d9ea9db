package imap

import (
	"context"
	"errors"
	"sync"
	"time"

	"murder/internal/mbox"
)

// follower is the one watcher of the map in a server. It keeps three things that a View cannot
// answer cheaply: how many mailboxes each location holds (for placement), who is let into
// mailboxes not their own (for LIST), and which sessions have which mailbox selected.
type follower struct {
	dir  Directory
	warm *warmPool

	mu       sync.Mutex
	index    uint64        // what the tables reflect; 0 before the first complete pass
	moved    chan struct{} // closed and replaced at every step
	watchers map[mbox.Name]map[*session]mbox.Server
	*tables
}

// tables are what a follower keeps of the map.
type tables struct {
	ns      mbox.Namespace
	counts  map[mbox.Location]int
	grants  map[grantee]*grant
	granted map[mbox.Name][]string // the reverse, to take grants back
	groups  bool                   // an ACL has named a group since the last rebuild
}

func newFollower(dir Directory, ns mbox.Namespace, warm *warmPool) *follower {
	return &follower{dir: dir, warm: warm, moved: make(chan struct{}), watchers: make(map[mbox.Name]map[*session]mbox.Server),
		tables: newTables(ns)}
}

func newTables(ns mbox.Namespace) *tables {
	return &tables{
		ns:      ns,
		counts:  make(map[mbox.Location]int),
		grants:  make(map[grantee]*grant),
		granted: make(map[mbox.Name][]string),
	}
}

// run follows until ctx ends.
func (f *follower) run(ctx context.Context) {
	for ctx.Err() == nil {
		at := f.rebuild()
		for {
			changes, next, err := f.dir.Changes(ctx, at)
			if err != nil {
				if !errors.Is(err, mbox.ErrLagged) {
					// Not synchronised yet, or stopping.
					select {
					case <-time.After(200 * time.Millisecond):
					case <-ctx.Done():
					}
				}
				break
			}
			f.apply(changes, next)
			at = next
		}
	}
}

// SurveyView is a View that can skip the mailboxes which only their owners can use. LIST waits for rebuild after a start.
type SurveyView interface {
	Survey(visit func(mbox.Entry)) map[mbox.Location]int
}

// rebuild takes everything from a fresh copy of the map. Until it is complete, the old tables serve.
func (f *follower) rebuild() uint64 {
	view := f.dir.View()
	t := newTables(f.ns)
	if s, ok := view.(SurveyView); ok {
		for location, records := range s.Survey(t.grant) {
			t.count(location, records)
		}
	} else {
		view.Ascend("", func(e mbox.Entry) bool {
			t.count(e.Location, 1)
			t.grant(e)
			return true
		})
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tables = t
	now := f.dir.View() // a session may have selected by a newer one meanwhile
	for name := range f.watchers {
		e, _ := now.Get(name)
		f.notify(e, name)
	}
	f.warm.forget()
	f.step(view.Index())
	return view.Index()
}

func (f *follower) apply(changes []mbox.Change, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range changes {
		f.count(c.Old, -1)
		if c.State != mbox.Absent {
			f.count(c.Location, 1)
		}
		// A mailbox that is being moved has no ACL meanwhile, and keeps its readers.
		if !c.Transfer {
			f.revoke(c.Name)
			f.grant(c.Entry)
		}
		f.notify(c.Entry, c.Name)
		f.warm.moved(c.Entry)
	}
	f.step(index)
}

func (f *follower) step(index uint64) {
	f.index = index
	close(f.moved)
	f.moved = make(chan struct{})
}

func (t *tables) count(l mbox.Location, by int) {
	if l == "" {
		return
	}
	if t.counts[l] += by; t.counts[l] <= 0 {
		delete(t.counts, l)
	}
}

// notify tells the sessions that have a mailbox selected on a server where it is no more.
func (f *follower) notify(e mbox.Entry, name mbox.Name) {
	for s, server := range f.watchers[name] {
		if e.State == mbox.Active && !s.srv.same(e.Location.Server(), server) {
			s.nudge()
		}
	}
}

// watch registers what a session has selected.
func (f *follower) watch(s *session, name mbox.Name, server mbox.Server) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.watchers[name] == nil {
		f.watchers[name] = make(map[*session]mbox.Server)
	}
	f.watchers[name][s] = server
	if e, ok := f.dir.View().Get(name); ok { // it may have been moved while it was being selected
		f.notify(e, name)
	}
}

func (f *follower) unwatch(s *session, name mbox.Name) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if set := f.watchers[name]; set != nil {
		delete(set, s)
		if len(set) == 0 {
			delete(f.watchers, name)
		}
	}
}

// reach waits until the tables reflect index, which a committed change is sure to bring about.
func (f *follower) reach(ctx context.Context, index uint64) bool {
	for {
		f.mu.Lock()
		at, moved := f.index, f.moved
		f.mu.Unlock()
		if at >= index {
			return true
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return false
		}
	}
}

// awaitTables reports whether the tables reflect a view, after a short wait. They are empty at the start.
func (srv *Server) awaitTables(view mbox.View) bool {
	ctx, cancel := context.WithTimeout(srv.ctx, srv.cfg.Limits.Barrier)
	defer cancel()
	return srv.follow.reach(ctx, view.Index())
}

// next returns a channel that is closed at the next step.
func (f *follower) next() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.moved
}

// population returns the servers in the map with the number of their mailboxes.
func (f *follower) population() map[mbox.Server]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := make(map[mbox.Server]int)
	for l, n := range f.counts {
		if s := l.Server(); s != "" {
			m[s] += n
		}
	}
	return m
}

// holds reports whether any mailbox is at a location, such as a server's partition.
func (f *follower) holds(l mbox.Location) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.counts[l] > 0
}
