package replication

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/pairs/diff"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	roundLimit = 30 * time.Second
	listLimit  = 10 * time.Minute
	// restFactor times its duration passes after a round, which bounds the load on both servers.
	restFactor = 5
	// A sweep compares all mailboxes: once a day, after either server or its spool has been away, and while markers do not arrive.
	sweepEvery = 24 * time.Hour
	// perRound is how many mailboxes a round takes from the sweep, and from those that are known to differ.
	perRound = 1000
	// maxDifferences bounds the memory for a replica that differs everywhere.
	maxDifferences = 100_000
)

// difference is a mailbox whose two copies differ. That is normal until markers that were written after since have arrived.
type difference struct {
	since           time.Time
	first           diff.Position // the backend's at since
	latest, replica diff.Position
	ahead, lasting  bool
	counted         bool // see countMessages
	count           int
}

type differences map[mbox.Name]difference

// observe records the positions of one mailbox. The backend's was read first, and both after the markers of marked had arrived.
func (d differences) observe(name mbox.Name, backend, replica diff.Position, now, marked time.Time) {
	old, known := d[name]
	next := difference{since: now, first: backend, latest: backend, replica: replica, ahead: replica.HasMailBeyond(backend)}
	switch {
	case !next.ahead && replica.Reached(backend):
		delete(d, name)
		return
	case !known && len(d) >= maxDifferences:
		return
	// Under steady writes the copies always differ, but by ever newer changes.
	case known && old.ahead && next.ahead && !backend.Reached(old.replica),
		known && !old.ahead && !next.ahead && old.first.Identity == backend.Identity && !replica.Reached(old.first):
		next.since, next.first, next.lasting = old.since, old.first, marked.After(old.since)
		// No change that is still under way explains more mail in the same mailbox.
		next.lasting = next.lasting || next.ahead && backend.Identity != ""
	}
	if old.latest == backend && old.replica == replica {
		next.counted, next.count = old.counted, old.count
	}
	d[name] = next
}

// confirmAhead reports a mailbox that is ahead without waiting for markers. A restored backend gets none.
func (d differences) confirmAhead(name mbox.Name) {
	if entry := d[name]; entry.ahead {
		entry.lasting = true
		d[name] = entry
	}
}

// comparison is the summary of the differences.
type comparison struct {
	users, messages        int
	oldest                 time.Time // of the differences in which the replica is behind
	diverged, ahead, stale supervisor.Names
	reused                 supervisor.Names // see differences.reused
	complete               bool             // a sweep has ended since the replica was last away
	verified               bool             // and the replica has since caught up with all that it found
	hasAllNames            bool             // it has each mailbox that a sweep since the backend's last outage has found
}

func (d differences) sum(elsewhere func(mbox.Name) bool) (c comparison) {
	users := map[mbox.Name]bool{}
	var diverged, ahead, stale []string
	for name, entry := range d {
		switch {
		case entry.lasting && !entry.ahead:
			diverged = append(diverged, string(name))
		case entry.lasting && elsewhere(name):
			stale = append(stale, string(name))
		case entry.lasting:
			ahead = append(ahead, string(name))
		}
		if entry.ahead {
			continue
		}
		users[fsm.MoveRoot(name)] = true
		c.messages += entry.missing()
		if c.oldest.IsZero() || entry.since.Before(c.oldest) {
			c.oldest = entry.since
		}
	}
	c.users, c.diverged, c.ahead, c.stale = len(users), supervisor.NamesOf(diverged), supervisor.NamesOf(ahead), supervisor.NamesOf(stale)
	return c
}

// lacking returns some mailboxes that the replica has not had under their names since before a time.
func (d differences) lacking(before time.Time) (names []mbox.Name) {
	for name, entry := range d {
		if len(names) < perRound && entry.since.Before(before) && entry.latest.Identity != "" && entry.replica.Identity != entry.latest.Identity {
			names = append(names, name)
		}
	}
	return names
}

// reused returns the users and shared mailboxes in which the replica has had an earlier namesake of a mailbox since before a time,
// together with the names in list.
func (d differences) reused(before time.Time, list ...string) supervisor.Names {
	for name, entry := range d {
		if entry.since.Before(before) && entry.replica.Precedes(entry.latest) {
			list = append(list, string(fsm.MoveRoot(name)))
		}
	}
	slices.Sort(list)
	return supervisor.NamesOf(slices.Compact(list))
}

// comparer is the state of a watcher's comparison.
type comparer struct {
	*watcher
	reader
	diffs  differences
	queue  []mbox.Name // names that only the replica lists, still to be compared
	cursor mbox.Name   // of the sweep
	began  time.Time   // of the sweep
	due    time.Time   // of the next sweep
	swept  time.Time   // when the first sweep since the replica was last away ended

	// See queueAdopted.
	adopted    []mbox.Name
	followed   uint64 // a log index
	sweepAgain bool
}

func newComparer(w *watcher) *comparer {
	return &comparer{watcher: w, reader: w.newReader(), diffs: differences{}}
}

func (w *watcher) compare(ctx context.Context) {
	c := newComparer(w)
	defer c.close()
	c.followed = w.host.State().Index()
	for pause := time.Duration(0); c.rest(ctx, pause); {
		began := time.Now()
		if !w.paused() {
			c.round(ctx)
		}
		pause = min(max(roundEvery, restFactor*time.Since(began)), roundLimit)
	}
}

// rest returns false if ctx ends first.
func (c *comparer) rest(ctx context.Context, pause time.Duration) bool {
	var hurry <-chan struct{}
	if c.swept.IsZero() && c.cursor != "" {
		hurry = c.hurry
	}

	select {
	case <-hurry:
	case <-time.After(pause):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// hurrySweep lets a backend's first sweep skip a pause. Its pair is unprotected until that sweep ends.
func (m *Monitor) hurrySweep(backend mbox.Server) {
	if w := m.watchers.Of(backend); w != nil {
		signal(w.hurry)
	}
}

// round compares some mailboxes. Without the backend it still notices when the replica catches up.
func (c *comparer) round(ctx context.Context) {
	if c.spoolBack.Swap(false) {
		c.cursor, c.due = "", time.Time{}
	}
	c.queueAdopted(ctx, c.host.State())

	v, sweeping := c.host.State(), c.cursor != "" || c.stalled() || c.host.Now().After(c.due)
	var names []mbox.Name
	var next mbox.Name
	if sweeping {
		names, next = c.nextStep(v)
	}
	c.mu.Lock()
	marked, refused := c.marked, c.progress.seen.Refused
	restored := c.lag.Restored
	c.mu.Unlock()
	for _, name := range refused {
		if e, ok := v.Get(name); ok && diff.Covers(v, c.backend, e) {
			names = append(names, name)
		}
	}
	queued, adopted := min(len(c.queue), perRound), min(len(c.adopted), perRound)
	names = slices.Concat(names, c.queue[:queued], c.adopted[:adopted], take(maps.Keys(c.diffs), perRound))
	slices.Sort(names)
	names = slices.Compact(names)

	atBackend, backendErr := c.positions(ctx, c.backend, names)
	now := c.host.Now()
	atReplica, replicaErr := c.positions(ctx, c.replica, names)
	if c.cursor == "" { // its connections may have closed before ours opened, which would hide a restart
		c.shared.Store(nil)
	}
	if backendErr == nil {
		backendErr = c.checkOmitted(ctx, c.backend, c.omitted(c.backend, names, atBackend), atReplica, c.diffs)
	}
	if replicaErr != nil { // it may come back with other disks
		c.cursor, c.due, c.swept = "", time.Time{}, time.Time{}
	} else if backendErr != nil {
		c.cursor, c.due = "", time.Time{}
	}
	v = c.host.State()
	advanced := false
	for _, name := range names {
		old, known := c.diffs[name]
		switch e, mapped := v.Get(name); {
		case replicaErr != nil:
		case mapped && e.State != mbox.Active: // Cyrus omits a mailbox that is being moved
			delete(c.diffs, name)
		case backendErr == nil:
			advanced = advanced || known && atReplica[name] != old.replica
			c.diffs.observe(name, atBackend[name], atReplica[name], now, marked)
			if restored {
				c.diffs.confirmAhead(name)
			}
		case known && !old.ahead && atReplica[name].Reached(old.latest):
			delete(c.diffs, name)
		}
	}
	if backendErr == nil && replicaErr == nil {
		c.recordRound(advanced, now)
		c.countMessages(ctx, names)
		c.queue, c.adopted = c.queue[queued:], c.adopted[adopted:]
		if c.cursor = next; sweeping && next == "" && c.queueUnmapped(ctx) == nil {
			if c.due = now.Add(sweepEvery); c.swept.IsZero() {
				c.swept = now
			}
		}
	}
	var stray []string
	before := c.host.Now().Add(-2 * stalledAfter)
	if backendErr == nil && replicaErr == nil && c.stalled() {
		stray = c.strayCopies(ctx, v, c.diffs.lacking(before))
	}
	c.publish(v, c.diffs.reused(before, stray...))
}

// nextStep is sweep, but ends early if Complete has read all mailboxes since this sweep began.
func (c *comparer) nextStep(v *fsm.View) (names []mbox.Name, next mbox.Name) {
	shared := c.shared.Swap(nil)
	if c.cursor == "" {
		c.began = time.Now()
	} else if shared.finishes(c.began) {
		return slices.Collect(maps.Keys(shared.unequal)), ""
	}
	return sweep(v, c.backend, c.cursor)
}

// recordRound notes a round that has read both servers, and whether a mailbox that differed has changed on the replica.
func (c *comparer) recordRound(advanced bool, now time.Time) {
	c.mu.Lock()
	defer c.unlockAndReport()
	c.progress.compared = now
	if c.point.Time.IsZero() && c.swept.IsZero() && c.cursor != "" { // the first sweep of a large backend takes many rounds
		c.graceFrom = now
	}
	if advanced {
		c.progress.active = now
	}
}

// strayCopies returns the names, deleted or without an inbox, under which the replica has some of the backend's mailboxes. A backend
// that is restored to before a deletion or rename causes that, and the replica can then refuse them for ever (Cyrus 3.6:
// sync_support.c, sync_apply_mailbox, "uniqueid already in use"). After an error it returns none, and the next round reports the server.
func (c *comparer) strayCopies(ctx context.Context, v *fsm.View, names []mbox.Name) (stray []string) {
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	folders, err := c.clients[c.backend].States(ctx, names)
	if err != nil || len(folders) == 0 {
		return nil
	}
	var ids []string
	for _, f := range folders {
		ids = append(ids, f.UniqueID)
	}
	copies, err := c.clients[c.replica].FoldersByID(ctx, ids)
	if err != nil {
		return nil
	}
	var roots []mbox.Name
	for _, f := range copies {
		roots = append(roots, fsm.MoveRoot(f.Name))
	}
	slices.Sort(roots)
	found, err := c.positions(ctx, c.replica, slices.Compact(roots))
	if err != nil {
		return nil
	}
	for _, f := range copies {
		if _, hasRoot := found[fsm.MoveRoot(f.Name)]; v.InDeletedTree(f.Name) || !hasRoot {
			stray = append(stray, string(f.Name))
		}
	}
	return stray
}

func (c *comparer) publish(v *fsm.View, reused supervisor.Names) {
	found := c.diffs.sum(func(name mbox.Name) bool {
		e, mapped := v.Get(fsm.MoveRoot(name))
		return mapped && e.Location.Server() != c.backend
	})
	found.reused = reused
	found.complete = !c.swept.IsZero()
	found.verified = found.complete && found.diverged.Count == 0 && (found.oldest.IsZero() || found.oldest.After(c.swept))
	c.mu.Lock()
	defer c.unlockAndReport()
	found.hasAllNames = !c.due.IsZero() && !c.spoolBack.Load() && len(c.diffs.lacking(c.due.Add(time.Millisecond-sweepEvery))) == 0
	if found.diverged.Count > c.found.diverged.Count && len(c.progress.seen.Refused) > 0 {
		c.due = time.Time{} // Cyrus has also dropped the rest of the refused mailbox's batch
	}
	// The previous leader's figures stay until this one knows better.
	if c.found = found; found.complete || found.messages > c.point.Messages {
		c.point.Users, c.point.Messages = found.users, found.messages
	}
	if diverged := found.diverged.Count > 0 || c.point.Diverged && !found.verified; diverged != c.point.Diverged {
		c.point.Diverged = diverged
		c.storeSoon()
	}
	if c.point.Interrupted && c.rulesOutRestore() {
		c.point.Interrupted = false
		c.storeSoon()
	}
}

// rulesOutRestore reports whether a sweep since the backend's last outage has found no mail that only the replica has. Markers
// must have arrived since, because they bring the changes that show a reused UID. The caller holds the lock.
func (c *comparer) rulesOutRestore() bool {
	ahead := 0
	for _, entry := range c.diffs {
		if entry.ahead {
			ahead++
		}
	}
	swept := !c.due.IsZero() && !c.spoolBack.Load() && len(c.queue) == 0
	return swept && ahead == c.found.stale.Count && c.marked.After(c.due.Add(-sweepEvery))
}

func take(names iter.Seq[mbox.Name], most int) (list []mbox.Name) {
	for name := range names {
		if list = append(list, name); len(list) == most {
			break
		}
	}
	return list
}

// queueUnmapped finds the mailboxes on the replica that the map does not have on the backend.
func (c *comparer) queueUnmapped(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, listLimit)
	defer cancel()
	state := sync.OnceValue(c.host.State) // after the listing, which can take minutes
	names, err := diff.Unexpected(ctx, c.clients[c.replica], func(name mbox.Name) bool {
		v := state()
		e, _ := v.Get(name)
		return e.Location.Server() == c.backend || v.InDeletedTree(name) || c.admin.Namespace().IsDeleted(name) || cyrussync.IsProbe(name)
	})
	if err == nil {
		c.queue = take(slices.Values(names), maxDifferences)
	}
	return err
}
