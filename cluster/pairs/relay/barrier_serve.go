package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

var callConfirm = service.Method[confirmRequest, confirmation]{Name: "replication-confirm", Access: service.Frontends, Waiting: true}

const (
	// BarrierLimit is how long a barrier may take.
	BarrierLimit = 10 * time.Second
	// writerIdle is when the connection for a backend's barriers is closed.
	writerIdle = time.Minute
)

var (
	errNotRelayed = errors.New("no coordinator connects the backend to its replica")
	errHasFeeder  = errors.New("a feeder has taken over the sync log")
)

// barriers serves the callers who wait for one backend.
type barriers struct {
	wake    chan struct{} // for the writer
	reading chan struct{} // held by the caller who compares mailboxes

	checks  sharedChecks
	flushes flushes

	mu       sync.Mutex
	feeder   *feederConn // nil unless one has started
	log      barrierLog
	waiters  int
	writing  bool          // writeBarriers runs
	failure  error         // of the last attempt to write one
	advanced chan struct{} // closed by each update

	uploaded  uploadLog
	suspected suspicions
}

func (s *Service) barriersOf(backend mbox.Server) *barriers {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.historyOf(backend)
	if h.barriers == nil {
		h.barriers = &barriers{log: newBarrierLog(), advanced: make(chan struct{}),
			wake: make(chan struct{}, 1), reading: make(chan struct{}, 1),
			flushes: flushes{turn: make(chan struct{}, 1)}}
	}
	return h.barriers
}

func notify(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

type confirmRequest struct {
	Backend mbox.Server   `json:"backend"`
	Stored  []mbox.Stored `json:"stored,omitempty"`
}

// confirmation is zero if the node does not relay for the backend.
type confirmation struct {
	Passed  bool   `json:"passed,omitempty"`
	Lacking string `json:"lacking,omitempty"` // why the replica may lack mail all the same

	Stalled []mbox.UserID `json:"stalled,omitempty"` // see StalledError
}

// serveConfirm responds when a barrier has passed, or at once unless this node relays for the backend.
func (s *Service) serveConfirm(ctx context.Context, _ identity.Member, req confirmRequest) (confirmation, error) {
	backend := req.Backend
	if !s.relaysFor(backend) {
		return confirmation{}, nil
	}
	if s.host.State().SyncMode(backend) == fsm.SyncRequire && slices.Contains(s.caching(), backend) {
		return confirmation{}, errCaches
	}

	ctx, cancel := context.WithTimeout(ctx, BarrierLimit)
	defer cancel()
	b := s.barriersOf(backend)
	var lacking string
	unproven, err := s.pass(ctx, backend, b, req.Stored)
	if err == nil {
		lacking, err = s.verify(ctx, backend, b, unproven)
	}
	if err == nil && lacking == "" {
		replica := s.host.State().Pair(backend).Partner
		err = b.flushes.share(ctx, func() error { return s.cfg.Backends.Disks.Flush(ctx, backend, replica) })
	}

	if stalled, ok := errors.AsType[*StalledError](err); ok {
		return confirmation{Stalled: stalled.Owners}, nil
	}
	return confirmation{Passed: err == nil, Lacking: lacking}, err
}

// passThroughLog returns nil when sync_client has processed all that the backend had logged before the call.
func (s *Service) passThroughLog(ctx context.Context, backend mbox.Server, b *barriers) error {
	n, start := b.join()
	defer b.leave()
	if start {
		s.host.Go(func(ctx context.Context) { s.writeBarriers(ctx, backend, b) })
	}
	return b.await(ctx, n)
}

func (s *Service) relaysFor(backend mbox.Server) bool {
	return slices.ContainsFunc(s.open(), func(c *session) bool { return c.backend == backend && c.relaying.Load() })
}

func (b *barriers) join() (n uint64, startWriter bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiters++
	startWriter, b.writing = !b.writing, true
	notify(b.wake)
	return b.log.want(), startWriter
}

func (b *barriers) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiters--
}

// await returns when barrier n has passed, or an attempt to write it has failed.
func (b *barriers) await(ctx context.Context, n uint64) error {
	for waited := false; ; waited = true {
		b.mu.Lock()
		passed, written, failure, advanced := b.log.passed >= n, b.log.answered >= n, b.failure, b.advanced
		fed := b.feeder != nil
		b.mu.Unlock()
		switch {
		case passed:
			return nil
		case fed:
			return errHasFeeder
		case waited && !written && failure != nil:
			return fmt.Errorf("writing to the backend's sync log: %w", failure)
		}

		select {
		case <-advanced:
		case <-ctx.Done():
			return errLate
		}
	}
}

// update makes a change under b.mu, and wakes all who wait for one.
func (b *barriers) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()

	notify(b.wake)
	close(b.advanced)
	b.advanced = make(chan struct{})
}

// writeBarriers writes one barrier for all callers so far, until there have been none for a while.
func (s *Service) writeBarriers(ctx context.Context, backend mbox.Server, b *barriers) {
	for b.awaitTurn(ctx) {
		err := s.writeOnOneConnection(ctx, backend, b)
		if err == nil {
			return
		}

		b.update(func() { b.failure = err })
		sleep.For(ctx, repeatAfter)
	}
}

// writeOnOneConnection returns nil when the writer has ended.
func (s *Service) writeOnOneConnection(ctx context.Context, backend mbox.Server, b *barriers) error {
	login, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	c, err := s.admin.Dial(login, backend)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CheckBarrierUser(login); err != nil {
		return err
	}

	for more := true; more; more = b.awaitTurn(ctx) {
		if _, active := Target(s.host.State(), backend); !active {
			return errInactive
		}
		if err := s.writeBarrier(ctx, backend, b, c); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) writeBarrier(ctx context.Context, backend mbox.Server, b *barriers, c *cyrusadmin.Client) error {
	b.mu.Lock()
	name := b.log.issue(time.Now())
	b.failure = nil
	b.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, BarrierLimit)
	defer cancel()
	err := s.admin.WriteMarker(ctx, backend, func() error { return c.LogBarrier(ctx, MarkerUser, mbox.Name(name)) })
	b.update(func() { b.log.recordResult(err) })
	return err
}

// awaitTurn returns when a barrier is due. After false, the writer must end, and the next caller starts another.
func (b *barriers) awaitTurn(ctx context.Context) bool {
	for idleAt := time.Now().Add(writerIdle); ctx.Err() == nil; {
		b.mu.Lock()
		needed, pause := b.waiters > 0 && b.log.wanted > b.log.passed, time.Until(idleAt)
		if needed {
			pause = time.Until(b.log.due())
		}
		b.writing = needed || pause > 0
		b.mu.Unlock()
		if pause <= 0 {
			return needed
		}

		select {
		case <-b.wake:
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	return false
}
