package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// askOthersAfter is how long the relay that passed the last barrier has before the others are asked too.
const askOthersAfter = time.Second

var errLate = fmt.Errorf("the replica has not received the latest changes within %v", BarrierLimit)

// Barrier returns nil when the replica has all that the backend had logged before the call, and the stored mail even if that
// was not logged. It runs on a frontend or a coordinator, takes at most BarrierLimit, and follows the backend to another relay.
func (s *Service) Barrier(ctx context.Context, backend mbox.Server, stored []mbox.Stored) error {
	s.mu.Lock()
	last := s.historyOf(backend).barrierRelay
	s.mu.Unlock()
	if s.host.State().ClusterVersion() < fsm.Version8 { // release 0.6.0 would take a change for mail
		stored = slices.DeleteFunc(slices.Clone(stored), mbox.Stored.IsChange)
	}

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
			results <- s.barrierAt(ctx, node, confirmRequest{backend, stored}, askOthers)
		}()
	}

	cause := errNotRelayed
	for range nodes {
		err := <-results
		_, stalled := errors.AsType[*StalledError](err)
		if err == nil || stalled || errors.Is(err, ErrLacking) {
			cancel() // before askOthers, so that they send nothing
			return err
		}
		if !errors.Is(err, errNotRelayed) {
			cause = err
		}
	}
	return cause
}

// barrierAt retries one relay until ctx ends. It calls failed after each attempt that fails.
func (s *Service) barrierAt(ctx context.Context, node fsm.Node, req confirmRequest, failed func()) error {
	cause := errNotRelayed
	for retry := ctx.Err() == nil; retry; retry = sleep.For(ctx, repeatAfter) {
		began := time.Now()
		c, err := callConfirm.Call(ctx, s.host, node, req)
		if err == nil && c.Lacking != "" {
			return fmt.Errorf("%w: %s", ErrLacking, c.Lacking)
		}
		if err == nil && len(c.Stalled) > 0 {
			return &StalledError{c.Stalled}
		}
		if err == nil && c.Passed {
			s.mu.Lock()
			s.historyOf(req.Backend).barrierRelay = node.ID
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
