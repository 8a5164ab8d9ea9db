package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

// stream is what comes from the master, and how that goes.
type stream struct {
	wanted signal // the phase has changed, or a stream is to begin at once

	state      string // admin.StreamFollowing and others
	problem    string
	lost       time.Time // since when there is none
	tried      time.Time // when the last one was begun
	shrunk     error     // why the last dump was not taken over
	complete   time.Time // since when this leader has followed the master
	cancel     context.CancelFunc
	reconnects uint64
	dumps      []time.Time // when the last ones began: each makes the master's writers wait
	dumpRows   int
	oldRows    int // of the last whole one
	dumpBegun  time.Time
	dumpTook   time.Duration
	probe      chan error // hears how the first dump ended, before there is a phase

	dump     *dump // that has come and is not applied
	rows     []row
	received uint64 // rows and dumps
	arrived  signal
	applied  mark       // of received
	turn     sync.Mutex // held while rows are applied, and while the phase changes
}

// row is a line of the stream; State is Absent after a deletion.
type row struct{ mbox.Entry }

// dump is a whole copy of the master's map, as it differs from ours. Of what is equal only our own names are kept.
type dump struct {
	size    int                    // rows of the master
	rows    [][]row                // of them, that are not ours: parts of rowsAtOnce, so that none is copied as they grow
	last    row                    // of rows
	known   map[mbox.Name]struct{} // names that we had when their rows came
	new     map[mbox.Name]struct{} // the others, made by lacks
	servers map[mbox.Server]struct{}
	since   uint64 // index of our map when it began
}

func newDump(since uint64) *dump {
	return &dump{known: make(map[mbox.Name]struct{}), servers: make(map[mbox.Server]struct{}), since: since}
}

// take adds a row of the master, where cur is ours.
func (d *dump) take(cur, e mbox.Entry) {
	d.size++
	if cur.State != mbox.Absent {
		e.Name = cur.Name // shares its octets
		d.known[e.Name] = struct{}{}
	}
	if e.Location == d.last.Location { // many mailboxes share these
		e.Location = d.last.Location
	}
	if e.ACL == d.last.ACL {
		e.ACL = d.last.ACL
	}
	if _, ok := d.servers[e.Location.Server()]; !ok {
		d.servers[e.Location.Server()] = struct{}{}
	}
	if !same(cur, e) || betterKnown(cur, e) {
		d.add(row{e})
	}
}

func (d *dump) add(r row) {
	n := len(d.rows)
	if n == 0 || len(d.rows[n-1]) == rowsAtOnce {
		d.rows, n = append(d.rows, nil), n+1
	}
	d.rows[n-1] = append(d.rows[n-1], r)
	d.last = r
}

// lacks reports whether the master does not have a name that we have.
func (d *dump) lacks(e mbox.Entry) bool {
	_, ok := d.known[e.Name]
	if ok || e.Index <= d.since {
		return !ok
	}
	if d.new == nil { // it has come here meanwhile
		d.new = make(map[mbox.Name]struct{})
		for _, r := range slices.Concat(d.rows...) {
			d.new[r.Name] = struct{}{}
		}
	}
	_, ok = d.new[e.Name]
	return !ok
}

const (
	reconnectSoon  = 250 * time.Millisecond
	reconnectLate  = time.Minute // between two dumps, after the third in a row
	dumpsInARow    = 3
	dumpsRemember  = 10 * time.Minute
	briefly        = 5 * time.Second // who waits for the master waits on for so long
	maxErrorLength = 300
)

// keepStream follows the master as long as the phase wants it.
func (g *Gate) keepStream(ctx context.Context) {
	for {
		if !g.streamWanted() {
			select {
			case <-g.wanted:
				continue
			case <-ctx.Done():
				return
			}
		}
		// What the last stream has brought is applied before a dump is compared with our map. After a migration it counts
		// no more.
		g.mu.Lock()
		received := g.received
		if !g.phase.Decides() {
			g.dump, g.rows = nil, nil
			g.applied.set(received)
		}
		g.mu.Unlock()
		if g.applied.reach(ctx, received) != nil {
			return
		}
		attempt, cancel := context.WithCancel(ctx)
		g.mu.Lock()
		g.state, g.tried, g.cancel = admin.StreamConnecting, time.Now(), cancel
		g.mu.Unlock()
		r := &receiver{gate: g, dump: newDump(g.Copy.View().Index()), begun: time.Now()}
		err := g.old.Stream(attempt, r)
		cancel()
		if ctx.Err() != nil {
			return
		}
		pause := time.NewTimer(g.streamLost(err, r))
		select {
		case <-pause.C:
		case <-g.wanted:
		case <-ctx.Done():
		}
		pause.Stop()
	}
}

func (g *Gate) streamWanted() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.old != nil && (g.phase.Decides() || g.probe != nil)
}

// streamLost notes why a stream has ended, and returns when to try again.
func (g *Gate) streamLost(err error, r *receiver) time.Duration {
	if err == nil {
		err = errors.New("the master closed the stream")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	followed, before := g.state == admin.StreamFollowing, g.problem
	g.state, g.problem = admin.StreamBroken, fmt.Sprintf("%.*s", maxErrorLength, err)
	if followed || g.lost.IsZero() {
		g.lost = time.Now()
	}
	if p := g.probe; p != nil {
		g.probe = nil
		p <- err
	}
	if !g.phase.Decides() {
		return 0
	}
	if r.whole || r.dump.size > 0 {
		g.reconnects++
		g.Log.Warn("stream from the old master was interrupted", "err", err, "dumped", r.whole)
	} else if g.problem != before {
		g.Log.Warn("cannot follow the old master", "err", err)
	}
	for len(g.dumps) > 0 && time.Since(g.dumps[0]) > dumpsRemember {
		g.dumps = g.dumps[1:]
	}
	if r.refused { // it may have been restored since, and nothing can be changed meanwhile
		g.dumps = nil // else the restart with its restored map would count as one too many
		return time.Second + 10*time.Since(r.begun)
	}
	g.shrunk = nil
	if n := len(g.dumps); n >= dumpsInARow {
		return max(reconnectSoon, time.Until(g.dumps[n-1].Add(reconnectLate)))
	}
	return reconnectSoon
}

// restartStream lets the next dump come at once.
func (g *Gate) restartStream() {
	g.mu.Lock()
	cancel := g.cancel
	g.dumps = nil
	g.mu.Unlock()
	if cancel != nil {
		cancel()
	}
	g.wanted.give()
}

// receiver takes one stream.
type receiver struct {
	gate    *Gate
	dump    *dump
	whole   bool
	refused bool // because the master has lost its map
	begun   time.Time
}

// Row implements Receiver.
func (r *receiver) Row(e mbox.Entry, deleted bool) error {
	g := r.gate
	if err := e.Name.Validate(); err != nil {
		g.Log.Warn("skipped a record from the old master", "err", err)
		return nil
	}
	if deleted {
		e = mbox.Entry{Name: e.Name}
	} else if err := e.Location.Validate(); err != nil {
		g.Log.Warn("skipped a record from the old master", "mailbox", e.Name, "err", err)
		return nil
	}
	if !r.whole {
		r.collect(e)
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.noteRow(e)
	g.rows = append(g.rows, row{e})
	g.received++
	g.arrived.give()
	return nil
}

// collect takes a row of the dump. It never waits: the master's writers do so until it has been read.
func (r *receiver) collect(e mbox.Entry) {
	g := r.gate
	cur, _ := g.Copy.View().Get(e.Name)
	r.dump.take(cur, e)
	n := r.dump.size
	if n != 1 && n%1000 != 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if n == 1 {
		g.state, g.dumpBegun = admin.StreamDump, time.Now()
		g.dumps = append(g.dumps, g.dumpBegun)
	}
	g.dumpRows = n
}

// Complete implements Receiver.
func (r *receiver) Complete() error {
	g := r.gate
	if err := g.compareDump(r.dump); err != nil {
		r.refused = true
		return err
	}
	r.whole = true
	g.mu.Lock()
	defer g.mu.Unlock()
	g.heard(r.begun)
	g.oldRows = r.dump.size
	if g.dumpRows = g.oldRows; g.dumpRows > 0 {
		g.dumpTook = time.Since(g.dumpBegun)
	}
	g.state, g.dump = admin.StreamDump, r.dump
	g.received++
	if g.probe != nil {
		g.probe <- nil
		g.probe = nil
	}
	g.arrived.give()
	return nil
}

// takeRows returns what is to be applied, and the number that this leads to.
func (g *Gate) takeRows() (*dump, []row, uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	d, rows := g.dump, g.rows
	g.dump, g.rows = nil, nil
	return d, rows, g.received
}

// same reports whether two records say the same. The old master forgets partitions.
func same(a, b mbox.Entry) bool {
	if a.State != b.State {
		return false
	}
	if a.State == mbox.Absent {
		return true
	}
	if a.State == mbox.Reserved {
		return a.Location.Server() == b.Location.Server()
	}
	return a.ACL == b.ACL && a.Location.Fits(b.Location)
}

// betterKnown reports that the master has a partition that we lack.
func betterKnown(ours, theirs mbox.Entry) bool {
	return ours.State == mbox.Active && ours.Location.Partition() == "" && theirs.Location.Partition() != ""
}
