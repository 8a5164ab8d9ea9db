package reconcile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/outcome"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	maxRounds = 4 // at a time
	// maxLookNames limits the names that wait for a look. Beyond it the backend gets a round.
	maxLookNames = 5000
	// lookGap is the least time between two looks at one backend, each of which is a login.
	lookGap = 500 * time.Millisecond
	// restFactor times its duration passes after a round before a look can cause another.
	restFactor = 10
	// retryAfter is the time until a round that has failed is repeated. It doubles.
	retryAfter = 2 * time.Second
	// watchRenewal is below Cyrus's shortest autologout (timeout in imapd.conf: 30 minutes).
	watchRenewal = 20 * time.Minute
	writeLimit   = 10 * time.Second
)

// leader schedules rounds and looks for one term.
type leader struct {
	*Service
	ctx   context.Context // ends with the term
	slots chan struct{}   // held by running rounds
	poke  chan struct{}   // makes the main loop run now
	wg    sync.WaitGroup
	// compared says that a round has succeeded, which prompts a search for duplicate unique IDs.
	compared chan struct{}
	newMap   atomic.Bool // holdIfNew has work to do

	mu         sync.Mutex
	ended      bool
	automatic  bool
	backends   map[mbox.Server]*backend
	deletions  deletions
	duplicates []duplicate
	pending    []mbox.Server // backends that an incomplete map waits for
	since      time.Time     // when the map became incomplete
}

// backend is the leader's state of one backend.
type backend struct {
	server mbox.Server
	turn   chan struct{} // held by its running round
	// Signals to its automatic tasks: run a round, run a look, stop waiting to reconnect.
	wake, named, alive chan struct{}
	reconnected        chan struct{} // to verifyPending

	// Guarded by leader.mu.
	stop     context.CancelFunc // of the automatic tasks, nil if they do not run
	next     *round             // has not begun yet
	names    map[mbox.Name]bool // for the next look
	last     Report
	failing  time.Time // since when, zero after a success
	complete uint64    // the index at which its last complete round began
	pushes   [2]uint64 // the indexes that its last two pushes saw, the older first

	// During a migration (migrating.go). Guarded by leader.mu.
	stopVerifying context.CancelFunc
	lacking       []mbox.Entry
	unverified    error
}

// round is a request for a round, which everybody shares who asks before it begins.
type round struct {
	done   chan struct{}
	report Report
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *Service) lead(ctx context.Context, _ *lead.Term) {
	l := &leader{Service: s, ctx: ctx, slots: make(chan struct{}, maxRounds), poke: make(chan struct{}, 1),
		backends: map[mbox.Server]*backend{}, deletions: deletions{pending: map[mbox.Name]uint64{}}}
	l.compared, l.duplicates = make(chan struct{}, 1), storedDuplicates(s.host.State())
	l.newMap.Store(s.mapIsNew())
	l.updateBackends()
	s.leader.Store(l)
	l.wg.Go(l.followChanges)
	l.wg.Go(l.searchDuplicates)
	for tick := time.Tick(time.Second); ctx.Err() == nil; {
		l.updateBackends()
		if err := errors.Join(l.holdIfNew(), l.publishChecked(), l.updateHold(), l.dropProbeRecords()); err != nil && ctx.Err() == nil {
			s.host.Log.Debug("the state of reconciliation was not stored; retrying", "err", err)
		}
		select {
		case <-tick:
		case <-l.poke:
		case <-ctx.Done():
		}
	}
	s.leader.Store(nil)
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
	l.wg.Wait()
	s.metrics.forget("")
}

// updateBackends follows the list of backends, and starts or stops their automatic tasks.
func (l *leader) updateBackends() {
	known, automatic := l.known(), l.unable() == nil && l.cfg.Every() > 0
	verifies := l.verifies()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.automatic = automatic
	for _, server := range known {
		if l.backends[server] == nil {
			one := func() chan struct{} { return make(chan struct{}, 1) }
			l.backends[server] = &backend{server: server, turn: one(), wake: one(), named: one(), alive: one(), reconnected: one()}
		}
	}
	for server, b := range l.backends {
		_, stays := slices.BinarySearch(known, server)
		switch wanted := stays && automatic; {
		case wanted && b.stop == nil && !l.ended:
			ctx, stop := context.WithCancel(l.ctx)
			b.stop = stop
			l.wg.Go(func() { l.rounds(ctx, b) })
			l.wg.Go(func() { l.looks(ctx, b) })
			l.wg.Go(func() { l.watch(ctx, b) })
			l.wg.Go(func() { l.verifyPending(ctx, b) })
		case !wanted && b.stop != nil:
			b.stop()
			b.stop = nil
		}
		l.setVerifying(b, stays && verifies)
		if !stays {
			delete(l.backends, server)
			l.metrics.forget(server)
		}
	}
}

// find returns a known backend, or nil.
func (l *leader) find(server mbox.Server) *backend {
	l.updateBackends()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.backends[server]
}

// request returns a round that begins after this call.
func (l *leader) request(b *backend) *round {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.next != nil {
		return b.next
	}
	r := &round{done: make(chan struct{})}
	if l.ended {
		r.report.fail(context.Canceled)
		close(r.done)
		return r
	}
	b.next = r
	l.wg.Go(func() {
		defer close(r.done)
		for _, lock := range []chan struct{}{b.turn, l.slots} { // their holders end with the term
			lock <- struct{}{}
			defer func() { <-lock }()
		}
		l.mu.Lock()
		b.next = nil
		l.mu.Unlock()
		r.report = l.assign(l.ctx, task{Server: b.server})
		l.record(b, r.report)
	})
	return r
}

func (l *leader) record(b *backend, r Report) {
	if l.ctx.Err() != nil {
		return
	}
	l.mu.Lock()
	previous := b.last
	switch b.last = r; {
	case r.Error == "":
		signal(l.compared)
		if b.failing = (time.Time{}); r.Unreadable.Count == 0 {
			b.complete = r.Index
		}
	case b.failing.IsZero():
		b.failing = l.host.Now()
	}
	if r.Missing > previous.Missing || r.Removed > 0 { // another backend's copy may now be the only one
		for _, other := range l.backends {
			if other != b && (other.last.Stale.Count+other.last.Conflicts > 0 || len(other.turn) > 0) {
				signal(other.wake)
			}
		}
	}
	l.mu.Unlock()
	signal(l.poke)
	l.metrics.round(&r, l.host.Now())
	l.audit(b.server, &r)
	switch log := l.host.Log.With("backend", b.server, "worker", r.Worker); {
	case r.Error != "" && r.Error != previous.Error:
		log.Warn("reconciliation failed", "err", r.Error)
	case r.Missing > previous.Missing:
		log.Error("a backend lacks mailboxes: their records are kept and their mail is deferred; check its volumes, then run murderctl doctor",
			"result", r.Summary())
	case r.repaired():
		log.Info("reconciliation repaired the map", "result", r.Summary())
	}
}

// audit records a round's repairs in summary. The history of each mailbox has the details.
func (l *leader) audit(server mbox.Server, r *Report) {
	if r.repaired() {
		l.host.Audit(admin.SiteEvent{Kind: admin.EventAdmin, Subject: string(server), Error: r.Error,
			Text: fmt.Sprintf("had its records repaired (added %d, updated %d, relocated %d, removed %d, found again %d)", r.Added, r.Updated, r.Relocated, r.Removed, r.Found)})
	}
}

// roundNow is an operator's request.
func (l *leader) roundNow(ctx context.Context, server mbox.Server) (Report, error) {
	if err := l.unable(); err != nil {
		return Report{Server: server, Skipped: err.Error()}, nil //nolint:nilerr // no round is a result
	}
	if v := l.host.State(); v.Fenced(server) {
		return Report{Server: server, Skipped: "it is fenced"}, nil
	} else if v.Standby(server) {
		return Report{Server: server, Skipped: "it is a replica"}, nil
	}
	b := l.find(server)
	if b == nil {
		return Report{}, outcome.Refuse("no backend %q is known: see murderctl backend list", server)
	}
	signal(b.alive)
	r := l.request(b)
	select {
	case <-r.done:
	case <-ctx.Done():
		return Report{}, ctx.Err()
	}
	if l.ctx.Err() != nil {
		return Report{}, outcome.NotProposed("the leader changed during the round")
	}
	return r.report, nil
}

// notified acts on a notification. For one that waits, it returns whether a round has decided or is still going to.
func (l *leader) notified(ctx context.Context, n notification) bool {
	b := l.find(n.Server)
	if b == nil {
		return false
	}
	l.mu.Lock()
	automatic := l.automatic
	if n.Listed > 0 {
		b.pushes = [2]uint64{b.pushes[1], n.Listed}
		signal(l.poke)
	}
	if automatic && n.Name != "" {
		b.look(n.Name)
	}
	l.mu.Unlock()
	if !automatic || n.Name != "" {
		return false
	}
	signal(b.alive)
	r := l.request(b)
	if !n.Wait {
		return false
	}
	select {
	case <-r.done:
		return r.report.Error == ""
	case <-time.After(pushWait):
	case <-ctx.Done():
	}
	return true
}

// look queues a name. The caller holds leader.mu.
func (b *backend) look(name mbox.Name) {
	switch {
	case b.names == nil:
		b.names = map[mbox.Name]bool{name: true}
	case len(b.names) < maxLookNames || name.IsInbox() && len(b.names) < 2*maxLookNames:
		b.names[name] = true
	default:
		signal(b.wake)
	}
	signal(b.named)
}

// rounds runs a backend's rounds: when woken, periodically, and after a failure.
func (l *leader) rounds(ctx context.Context, b *backend) {
	finished, retry := time.Now(), retryAfter
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return
		case <-b.wake:
		case <-tick:
			l.mu.Lock()
			unfinished := b.last.unfinished()
			l.mu.Unlock()
			if waited := time.Since(finished); waited < l.cfg.Every() && (!unfinished || waited < retry) {
				continue
			}
		}
		r := l.request(b)
		<-r.done
		if finished, retry = time.Now(), min(2*retry, roundLimit); !r.report.unfinished() {
			retry = retryAfter
		}
		sleep.For(ctx, time.Duration(restFactor*r.report.Seconds*float64(time.Second)))
	}
}

// looks examines the names that are queued for a backend. If the map was wrong about one, a round follows.
func (l *leader) looks(ctx context.Context, b *backend) {
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		select {
		case <-ctx.Done():
			return
		case <-b.named:
		}
		l.mu.Lock()
		names := slices.Collect(maps.Keys(b.names))
		b.names = nil
		l.mu.Unlock()
		if len(names) == 0 {
			continue
		}
		r := l.work(ctx, task{Server: b.server, Names: names}) // here: it is short, and mail may be waiting
		l.metrics.repaired(&r)
		l.audit(b.server, &r)
		if r.repaired() || r.Missing+r.Conflicts+r.Stray.Count > 0 || r.unfinished() {
			signal(b.wake)
		}
		if r.repaired() {
			l.host.Log.Warn("the map was wrong about mailboxes, and has been repaired", "backend", b.server,
				"added", r.Added, "updated", r.Updated, "found", r.Found, "mailbox", names[0])
		}
		if pause = lookGap; r.Error != "" {
			pause = retryAfter
		}
		l.mu.Lock()
		for _, name := range l.deletions.checked(names, &r) {
			b.look(name)
		}
		l.mu.Unlock()
		signal(l.poke)
	}
}

// watch keeps an idle connection to a backend, and asks for a round whenever it has had to reconnect. Polling would miss
// a quick restart, which is when a backend may have lost its data.
func (l *leader) watch(ctx context.Context, b *backend) {
	const firstPause, maxPause, refusedPause = 100 * time.Millisecond, 2 * time.Second, time.Minute
	lost, first, blocked, refused := true, true, false, false
	for pause := firstPause; ctx.Err() == nil; pause, first = min(2*pause, maxPause), false {
		client, err := l.dial(ctx, b.server)
		if err == nil && lost || first { // the first, also without a connection, so that doctor has the error
			signal(b.wake)
		}
		wasDown := !isPermanent(err) && (err != nil || lost && !first)
		if wasDown && !blocked && ctx.Err() == nil { // once for each outage, because another coordinator may verify them
			blocked = l.blockReused(ctx, b.server, refused) == nil
		}
		if err == nil {
			blocked, refused = false, false
			signal(b.reconnected)
		} else if isPermanent(err) {
			refused = true
		}
		if lost = true; err == nil {
			conn, opened := client.Conn().Net, time.Now()
			conn.SetReadDeadline(opened.Add(watchRenewal))
			stop := context.AfterFunc(ctx, func() { conn.SetReadDeadline(time.Unix(1, 0)) })
			_, err = io.Copy(io.Discard, conn)
			stop()
			client.Close()
			if lost = !errors.Is(err, os.ErrDeadlineExceeded); time.Since(opened) > maxPause {
				pause = firstPause
			}
		} else if isPermanent(err) && !errors.Is(err, backends.ErrNotNamed) { // do not fill its log with failed logins
			pause = refusedPause
		}
		select {
		case <-time.After(pause):
		case <-b.alive:
		case <-ctx.Done():
		}
	}
}
