package failover

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

var callWaiting = service.Method[waitingReport, []mbox.Name]{Name: "failover-waiting", Access: service.Frontends} // a frontend to the job's worker

// This file is a frontend's part in a failover: it reports the users whose logins and deliveries are waiting.

const (
	reportEvery = 25 * time.Millisecond
	maxReported = 500
	// stuckAfter is how long clients wait for a failover that switches no user. They occupy sessions of the MTA, which the
	// mail for other backends needs.
	stuckAfter = 10 * time.Second
)

type waitingReport struct {
	Backend mbox.Server `json:"backend"`
	Roots   []mbox.Name `json:"roots"`
}

// progress changes whenever a failover switches a user, or is repeated.
type progress struct {
	job  uint32
	left int // records
}

// waiters are this node's clients of one backend.
type waiters struct {
	mu         sync.Mutex
	unreported map[mbox.Name]bool // nil unless reportWaiting runs
	progress   progress
	progressed time.Time
	staying    sync.Map // by root, the job that will not switch it
}

// Expedite implements locate.Expediter.
func (s *Service) Expedite(name mbox.Name) (soon bool) {
	v := s.host.State()
	e, _ := v.Get(name)
	backend := e.Location.Server()
	if v.Pair(backend).State != fsm.PairFailingOver || !pairjob.IsRunning(v, backend) {
		return false
	}
	item, _ := v.OpenJobItem(pairjob.ItemName(backend))

	stored, _ := s.waiters.LoadOrStore(backend, new(waiters))
	w := stored.(*waiters)
	if job, _ := w.staying.Load(fsm.MoveRoot(name)); job == item.ID.Job {
		return false
	}
	if first := w.add(fsm.MoveRoot(name)); first {
		s.host.Go(func(ctx context.Context) { s.reportWaiting(ctx, backend, w) })
	}
	return w.advances(progress{item.ID.Job, v.Server(backend).Active}, time.Now())
}

// reportWaiting retries nothing: a client that still waits calls Expedite again.
func (s *Service) reportWaiting(ctx context.Context, backend mbox.Server, w *waiters) {
	for roots := w.take(); len(roots) > 0; roots = w.take() {
		v := s.host.State()
		item, _ := v.OpenJobItem(pairjob.ItemName(backend))
		if worker, ok := v.Node(item.Worker); ok {
			limited, cancel := context.WithTimeout(ctx, service.CallTimeout)
			staying, _ := callWaiting.Call(limited, s.host, worker, waitingReport{backend, roots})
			cancel()
			for _, root := range staying {
				w.staying.Store(root, item.ID.Job)
			}
		}

		if !sleep.For(ctx, reportEvery) {
			return
		}
	}
}

// add reports whether the caller must start reportWaiting.
func (w *waiters) add(root mbox.Name) (first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if first = w.unreported == nil; first {
		w.unreported = map[mbox.Name]bool{}
	}
	if len(w.unreported) < maxReported {
		w.unreported[root] = true
	}
	return first
}

// take returns the roots to report. If there are none, reportWaiting must exit.
func (w *waiters) take() []mbox.Name {
	w.mu.Lock()
	defer w.mu.Unlock()
	roots := slices.Collect(maps.Keys(w.unreported))
	clear(w.unreported)
	if len(roots) == 0 {
		w.unreported = nil
	}
	return roots
}

// advances reports whether the failover has made progress lately.
func (w *waiters) advances(p progress, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p != w.progress {
		w.progress, w.progressed = p, now
	}
	return now.Sub(w.progressed) < stuckAfter
}
