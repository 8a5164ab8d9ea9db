package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/cluster/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// askOthersAfter is how long the relay that passed the last barrier has before the others are asked too.
const askOthersAfter = time.Second

var errLate = fmt.Errorf("the replica has not received the latest changes within %v", BarrierLimit)

// Barrier returns nil when the replica has all mail that the backend had stored before the call. It runs on a frontend or a
// coordinator, takes at most BarrierLimit, and follows the backend to another relay.
func (s *Service) Barrier(ctx context.Context, backend mbox.Server) error {
	s.mu.Lock()
	last := s.historyOf(backend).barrierRelay
	s.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, BarrierLimit)
	defer cancel()
	ahead, askOthers := context.WithTimeout(ctx, askOthersAfter)
	defer askOthers()
	nodes := relays(s.host.State())
	results := make(chan error, len(nodes))
	for _, node := range nodes {
		go func() {
			if last != "" && node.ID != last {
				<-ahead.Done()
			}
			results <- s.barrierAt(ctx, node, backend, askOthers)
		}()
	}

	cause := errNotRelayed
	for range nodes {
		err := <-results
		if err == nil {
			cancel() // before askOthers, so that they send nothing
			return nil
		}
		if !errors.Is(err, errNotRelayed) {
			cause = err
		}
	}
	return cause
}

// barrierAt retries one relay until ctx ends. It calls failed after each attempt that fails.
func (s *Service) barrierAt(ctx context.Context, node fsm.Node, backend mbox.Server, failed func()) error {
	cause := errNotRelayed
	for retry := ctx.Err() == nil; retry; retry = sleep(ctx, repeatAfter) {
		began, passed := time.Now(), false
		err := s.host.Call(ctx, node.ID, node.Address, callBarrier, backend, &passed)
		if err == nil && passed {
			s.mu.Lock()
			s.historyOf(backend).barrierRelay = node.ID
			s.mu.Unlock()
			return nil
		}

		failed()
		failure, remote := errors.AsType[*outcome.Failure](err)
		switch {
		case ctx.Err() != nil && time.Since(began) > askOthersAfter:
			cause = errLate
		case ctx.Err() == nil && err != nil && (!remote || failure.Class == outcome.ClassRefused):
			cause = fmt.Errorf("the relay on %s: %w", node.ID, err)
		}
	}
	return cause
}
