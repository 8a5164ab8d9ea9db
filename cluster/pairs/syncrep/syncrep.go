// Package syncrep makes replication synchronous: a frontend acknowledges a change only after a barrier (package relay) has shown
// that the replica has it, or after it has been recorded that the pair is not protected.
//
// That record is an fsm.Protection, which Raft (places.go) and the replica's agent (witness.go) both keep. rules.go has the
// protocol. This file, suspend.go and isolated.go have the frontend's part, and watch.go and leader.go the leader's, which
// status.go reports.
// verdict.go tells a failover whether mail is missing, and losses.go remembers that.
package syncrep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/recent"
)

// retryEvery spaces out attempts that fail at once.
const retryEvery = 250 * time.Millisecond

var (
	errNoReplica = errors.New("it has no replica")
	errReplaced  = errors.New("it is no longer the active backend")
	errDown      = errors.New("it has stopped responding")
)

// Config connects the service to its node.
type Config struct {
	// Barrier returns nil when the replica has what the backend had stored before the call. It has a time limit of its own.
	Barrier func(context.Context, mbox.Server, []mbox.Stored) error
	// Responds tests whether a backend is running now, and opens mailboxes.
	Responds func(context.Context, mbox.Server) bool
	// Unrouted reports whether an MTA asks this node for routes, and cannot be given one through a frontend.
	Unrouted func() bool
	// Pairs and Monitor are used by the leader.
	Pairs   *supervisor.Supervisor
	Monitor *replication.Monitor
	// Recent has this node's deliveries. It is nil unless the node is a frontend.
	Recent  *recent.Log
	DataDir string
}

// Service is one node's part in synchronous replication.
type Service struct {
	host    *service.Host
	cfg     Config
	metrics metrics
	probes  singleflight.Group
	started time.Time
	witness witness
	watches supervisor.Worker[pairWatch]
	agreed  atomic.Pointer[map[mbox.Server]uint64] // notes.Agreed at the start, until a leader has been reached

	mu          sync.Mutex
	suspended   map[mbox.Server]error // see suspend.go
	isolated    map[mbox.Server]isolation
	reporting   map[mbox.Server]bool      // report is being repeated
	stalled     map[mbox.Server]time.Time // see throttle.go
	notes       notes
	notesLost   bool
	unreachable []string // witnesses
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.metrics, s.started = h, cfg, newMetrics(s.notWaiting), time.Now()
	s.suspended, s.stalled = map[mbox.Server]error{}, map[mbox.Server]time.Time{}
	s.isolated, s.reporting = map[mbox.Server]isolation{}, map[mbox.Server]bool{}
	s.loadNotes()

	s.watches.Needed, s.watches.Start = needsWatch, s.watch
	s.watches.Forget = func(f *supervisor.Facts) { f.Sync = supervisor.Sync{} }
	s.watches.Register(cfg.Pairs)

	h.Register(service.Service{Name: "synchronous-replication", Run: s.run, Lead: s.gather, Metrics: s.metrics, Findings: s.findings,
		Calls: []service.Call{
			callSuspended.Handle(s.listSuspended),
			callUnrouted.Handle(s.listUnrouted),
			callAccount.Handle(s.ownAccount),
			callJudge.Handle(s.serveJudge),
			callWitness.Handle(s.serveWitness),
			callWitnessTest.Handle(s.serveWitnessTest),
		}})
}

func (s *Service) run(ctx context.Context) {
	if s.cfg.Recent != nil {
		s.host.Go(s.watchLeader)
		s.recover(ctx)
		s.watchWitnesses(ctx)
	}
}

// Synchronous reports whether writes to a server must go through Admit and Confirm.
func (s *Service) Synchronous(server mbox.Server) bool {
	return s.mode(server) != fsm.SyncOff || s.outdated(server)
}

func (s *Service) mode(server mbox.Server) fsm.SyncMode {
	v := s.host.State()
	return v.SyncMode(v.CurrentName(server))
}

// Admit returns an error if mail for a server must be deferred without being stored. It does not block.
func (s *Service) Admit(server mbox.Server) error {
	err := s.WouldAdmit(server)
	if err != nil {
		s.metrics.writes.WithLabelValues(string(server), resultRefused).Inc()
	}
	return err
}

// WouldAdmit is Admit for a probe, which does not count as a write.
func (s *Service) WouldAdmit(server mbox.Server) error {
	if s.outdated(server) {
		return errOutdated
	}

	v := s.host.State()
	server = v.CurrentName(server)
	switch v.SyncMode(server) {
	case fsm.SyncPrefer:
		if state, _ := s.isolationOf(server); state.noWitness && recordOf(v, server).Strict {
			return fmt.Errorf("%s may be failing over: %w", server, errUnrecorded)
		}
	case fsm.SyncRequire:
		// The caller's own lookup deals with a server that has been replaced.
		if err := s.obstacle(server); err != nil && !errors.Is(err, errReplaced) {
			return fmt.Errorf("%s requires synchronous replication: %w", server, err)
		}
	}
	return nil
}

// Confirm succeeds when what a server has just stored may be acknowledged. It reports whether that has only one copy.
//
// Only new mail can be deferred. So other changes follow the rules of the mode prefer in either mode, and need no Admit.
func (s *Service) Confirm(ctx context.Context, server mbox.Server, stored []mbox.Stored) (unprotected bool, err error) {
	if !s.Synchronous(server) {
		return false, nil
	}

	v, mail := s.host.State(), hasMail(stored)
	switch current := v.CurrentName(server); {
	case s.outdated(server):
		err = errOutdated
	case !mail && v.ClusterVersion() < fsm.Version8:
		return false, nil
	case errors.Is(roleObstacle(v, current), errReplaced):
		err = errReplaced
	case !mail, v.SyncMode(current) == fsm.SyncPrefer:
		unprotected, err = s.acknowledge(ctx, current, stored)
	default:
		unprotected, err = s.confirmOrSuspend(ctx, current, stored)
	}
	if err == nil && unprotected && lastFence(s.host.State(), server) != lastFence(v, server) {
		err = errReplaced // during a long pause of this node; the server may be in use again, with a new disk
	}

	counter := s.metrics.changes
	if mail {
		counter = s.metrics.writes
	}
	count := func(result string) { counter.WithLabelValues(string(v.CurrentName(server)), result).Inc() }
	switch {
	case err != nil:
		count(resultUnconfirmed)
		return false, fmt.Errorf("replication from %s is not confirmed: %w", server, err)
	case unprotected:
		count(resultUnprotected)
	default:
		count(resultReplicated)
	}
	return unprotected, nil
}

// hasMail is also true for an empty list, which can be anything.
func hasMail(stored []mbox.Stored) bool {
	return len(stored) == 0 || slices.ContainsFunc(stored, func(s mbox.Stored) bool { return !s.IsChange() })
}

func lastFence(v *fsm.View, server mbox.Server) int64 {
	b, _ := v.Backend(v.CurrentName(server))
	return b.FencedAt
}

// roleObstacle returns why a server's role allows no barrier, or nil.
func roleObstacle(v *fsm.View, server mbox.Server) error {
	switch pair := v.Pair(server); {
	case pair.State == fsm.PairActive:
		return nil
	case pair.State == fsm.PairSingle, pair.State == fsm.PairReplica && v.Fenced(pair.Partner):
		return errNoReplica
	}
	return errReplaced
}

// await waits for a barrier, and returns the cause if that fails. It returns an error instead if the backend is gone: only
// the client's retry can then save the mail, so no mode acknowledges it.
func (s *Service) await(ctx context.Context, server mbox.Server, stored []mbox.Stored) (cause, err error) {
	if cause = roleObstacle(s.host.State(), server); cause == nil {
		began := time.Now()
		if cause = s.barrierFor(ctx, server, stored); cause == nil {
			s.metrics.wait.Observe(time.Since(began).Seconds())
			return nil, nil
		}
		s.noteStall(server, cause)
		if ctx.Err() == nil && !errors.Is(cause, relay.ErrLacking) && !s.responds(ctx, server) {
			err = errDown
		}
	}

	switch {
	case ctx.Err() != nil:
		return nil, context.Canceled
	case err != nil:
		return nil, err
	case errors.Is(roleObstacle(s.host.State(), server), errReplaced):
		return nil, errReplaced
	}
	return cause, nil
}

// barrierFor turns mbox.Anywhere into a barrier for all changes. One for the other entries follows, because it also verifies them.
func (s *Service) barrierFor(ctx context.Context, server mbox.Server, stored []mbox.Stored) error {
	if slices.Contains(stored, mbox.Anywhere) {
		stored = slices.DeleteFunc(slices.Clone(stored), func(s mbox.Stored) bool { return s == mbox.Anywhere })
		if err := s.cfg.Barrier(ctx, server, nil); err != nil || len(stored) == 0 {
			return err
		}
	}
	return s.cfg.Barrier(ctx, server, stored)
}

func (s *Service) responds(ctx context.Context, server mbox.Server) bool {
	probe := s.probes.DoChan(string(server), func() (any, error) {
		return s.cfg.Responds(context.WithoutCancel(ctx), server), nil
	})
	select {
	case r := <-probe:
		return r.Val == true
	case <-ctx.Done():
		return false
	}
}

func (s *Service) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}
