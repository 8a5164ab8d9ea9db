package reconcile

import (
	"context"
	"math/rand/v2"
	"time"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/sleep"
)

// assign runs a task on a coordinator that does not lead, or on this one if no other can.
func (l *leader) assign(ctx context.Context, t task) Report {
	var workers []fsm.Node
	for n := range l.host.State().Nodes {
		if n.ID != l.host.ID && n.Role == fsm.RoleCoordinator {
			workers = append(workers, n)
		}
	}
	rand.Shuffle(len(workers), func(i, j int) { workers[i], workers[j] = workers[j], workers[i] })
	for _, worker := range workers {
		if r, err := l.delegate(ctx, worker, t); err == nil && r.Error == "" {
			return r
		} else if err == nil { // the backend may be reachable from here
			break
		}
	}
	return l.work(ctx, t)
}

// delegate runs a task on a worker, and gives up when that stops responding.
func (l *leader) delegate(ctx context.Context, worker fsm.Node, t task) (r Report, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ready := func(limit time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		_, err := callReady.Call(ctx, l.host, worker, nil)
		return err
	}
	if err := ready(service.CallTimeout); err != nil {
		return r, err
	}
	go func() {
		for sleep.For(ctx, service.CallTimeout) && ready(writeLimit) == nil {
		}
		cancel()
	}()
	return callWork.Call(ctx, l.host, worker, t)
}
