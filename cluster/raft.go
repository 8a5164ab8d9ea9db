package cluster

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
	"murder/cluster/consensus/replica"
	"murder/cluster/consensus/storage"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
)

// feed brings what is committed to this node's copy, and knows where it comes from. What every member does
// needs no more than this; only what a voter does besides (lead.go, package election) knows raft itself.
//
// There is one feed, raft's own: the leader sends to a learner as to a voter. Many learners are paced
// (pacing.go), and BenchmarkLearners shows what they cost. For more, a stream from any
// coordinator, or from another learner, would be a second.
type feed interface {
	// leader is who leads as far as this feed knows; both are empty while it knows nobody.
	leader() (id, addr string)
	// changes says who leads whenever that changes, "" for nobody. It must be read always.
	changes() <-chan string
	// place is where this node stands.
	place() place
	// servers are the nodes that take part.
	servers() []raft.Server
	// keep writes the copy to the disk if it has changed, for the next start.
	keep() error
	// kept opens a copy on disk that holds at least what was committed before the call.
	kept() (io.ReadCloser, error)
	// stop ends the feed: nothing is applied any more. close, after everybody who uses it has ended, gives
	// back what it holds open. Both may be repeated.
	stop() error
	close() error
}

// place is where a node stands in the log.
type place struct {
	state              string // leader, follower, candidate, shutdown
	term, last, commit uint64
}

// raftFeed is a node's part in raft, as a voter or as a learner.
type raftFeed struct {
	raft     *raft.Raft
	trans    transport.Raft
	carrier  raftTransport // the same, unless tests put something before it
	stores   *storage.Stores
	observer *raft.Observer
	observed chan raft.Observation
	leaders  chan string
	done     chan struct{} // closed when raft has stopped
	ending   sync.Once
}

// maxReplay is how many bytes of entries a coordinator leaves to be applied again after a crash, about half a second's work.
// raft counts entries, and one entry can have a thousand writes.
const maxReplay = 4 << 20

// openRaft takes up a node's part in raft.
func (n *Node) openRaft(role identity.Role, check func() error) (*raftFeed, error) {
	st, err := storage.Open(n.dir, role == identity.Coordinator, func() uint64 { index, _ := n.replica.Applied(); return index })
	if err != nil {
		return nil, err
	}
	if err := check(); err != nil {
		return nil, errors.Join(err, st.Close())
	}
	st.Observe(n.metrics.store)
	trans := transport.NewRaft(n.port, raft.NetworkTransportConfig{
		MaxPool: maxPool,
		// Overlapped requests have left followers stuck for ever after a short store error, while
		// heartbeats went on (hashicorp/raft issue 612). One at a time costs nothing with batches.
		MaxRPCsInFlight: 1,
		Timeout:         5 * time.Second,
		Logger:          newHCLog(n.log, "transport"),
	})
	rc := n.cfg.raftConfig()
	var carrier raftTransport = trans
	if n.cfg.hooks.transport != nil {
		carrier = n.cfg.hooks.transport(trans)
	}
	carrier = &termGuard{raftTransport: carrier, state: n.State}
	done := make(chan struct{})
	heard := takeTurns(carrier, headerOf(trans, n.cfg.NodeID, n.port.Advertise), done)
	log, raftSide := newAhead(n, st.Log, heard)
	if n.cfg.hooks.outOfTurn {
		raftSide.raftTransport = carrier
	}
	leading := func() bool { return n.leading.Load() != nil }
	r, err := raft.NewRaft(rc, n.replica, snapshotFirst{log, st.Snapshots, leading}, st.Stable, st.Snapshots, raftSide)
	if err != nil {
		close(done)
		trans.Close()
		st.Close()
		return nil, fmt.Errorf("starting raft: %w", err)
	}
	n.wg.Go(func() { heard.pass(r, st.Log) })
	f := &raftFeed{raft: r, trans: trans, carrier: carrier, stores: st, observed: make(chan raft.Observation, 64), leaders: make(chan string), done: done}
	f.observer = raft.NewObserver(f.observed, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	r.RegisterObserver(f.observer)
	n.wg.Go(f.observe)
	saver := replica.Saver{
		Replica: n.replica, Saved: st.SnapshotIndex, Save: f.keep,
		Interval: func() time.Duration { return r.ReloadableConfig().SnapshotInterval },
		Allowed: func() bool {
			// Other roles save every change, "both" too: without a leader it cannot apply its log.
			due := n.cfg.Role != identity.Coordinator || n.replica.Logged() > maxReplay
			return due && n.synced.Load() && !n.spaceLow.Load() && n.confirmCopy() == nil
		},
	}
	n.wg.Go(func() { saver.Run(n.ctx) })
	return f, nil
}

// Tuning is what may change while a node runs; zero leaves a value as it is.
type Tuning struct {
	SnapshotInterval  time.Duration
	SnapshotThreshold uint64
	TrailingLogs      uint64
}

// Tune changes when snapshots are taken and how much of the log is kept behind them. A node that is no member yet
// goes on with what it was opened with.
func (n *Node) Tune(t Tuning) error {
	e := n.engine.Load()
	if e == nil || e.raftFeed == nil {
		return nil
	}
	rc := e.raft.ReloadableConfig()
	for _, v := range []struct{ to, from *uint64 }{{&rc.SnapshotThreshold, &t.SnapshotThreshold}, {&rc.TrailingLogs, &t.TrailingLogs}} {
		if *v.from != 0 {
			*v.to = *v.from
		}
	}
	if t.SnapshotInterval != 0 {
		rc.SnapshotInterval = t.SnapshotInterval
	}
	if err := e.raft.ReloadConfig(rc); err != nil {
		return fmt.Errorf("changing the snapshot schedule: %w", err)
	}
	return nil
}

// trailing is how many entries are kept behind a snapshot.
func (f *raftFeed) trailing() uint64 { return f.raft.ReloadableConfig().TrailingLogs }

func (f *raftFeed) observe() {
	for {
		select {
		case o := <-f.observed:
			select {
			case f.leaders <- string(o.Data.(raft.LeaderObservation).LeaderID):
			case <-f.done:
				return
			}
		case <-f.done:
			return
		}
	}
}

func (f *raftFeed) leader() (id, addr string) {
	at, who := f.raft.LeaderWithID()
	return string(who), string(at)
}

func (f *raftFeed) changes() <-chan string { return f.leaders }

func (f *raftFeed) place() place {
	return place{state: strings.ToLower(f.raft.State().String()), term: f.raft.CurrentTerm(), last: f.raft.LastIndex(), commit: f.raft.CommitIndex()}
}

func (f *raftFeed) servers() []raft.Server { return lead.Servers(f.raft) }

// snapshotWait bounds the wait for a committed membership change to be applied.
const snapshotWait = 10 * time.Second

func (f *raftFeed) keep() error {
	for deadline := time.Now().Add(snapshotWait); ; time.Sleep(20 * time.Millisecond) {
		switch err := f.raft.Snapshot().Error(); {
		case err == nil, errors.Is(err, raft.ErrNothingNewToSnapshot):
			return nil
		// The library has no error value for this (snapshot.go, takeSnapshot).
		case !strings.HasPrefix(err.Error(), "cannot take snapshot now"), time.Now().After(deadline):
			return err
		}
	}
}

func (f *raftFeed) kept() (io.ReadCloser, error) {
	if err := f.keep(); err != nil {
		return nil, err
	}
	list, err := f.stores.Files.List()
	if err != nil {
		return nil, err
	}
	if len(list) == 0 {
		return nil, errors.New("there is nothing to save yet")
	}
	_, r, err := f.stores.Files.Open(list[0].ID)
	return r, err
}

func (f *raftFeed) stop() error {
	err := f.raft.Shutdown().Error()
	f.ending.Do(func() {
		f.raft.DeregisterObserver(f.observer)
		close(f.done)
		f.trans.CloseStreams()
		f.trans.Close()
	})
	return err
}

func (f *raftFeed) close() error { return f.stores.Close() }
