package mupdate

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/sleep"
)

// outageWait is how long a learner's FIND waits for its barrier after another has waited in vain.
const outageWait = 100 * time.Millisecond

// outage records that barriers fail.
type outage struct {
	active atomic.Bool
	wg     sync.WaitGroup
}

// watchOutage starts an outage, which lasts until a barrier succeeds. The shortened barriers cannot end it themselves: with a
// distant leader they would never succeed.
func (s *Server) watchOutage() {
	watched := s.outage.active.Swap(true)
	if watched {
		return
	}

	s.outage.wg.Go(func() {
		defer s.outage.active.Store(false)
		for s.ctx.Err() == nil {
			ctx, cancel := context.WithTimeout(s.ctx, s.cfg.NoopTimeout)
			_, err := s.cfg.Directory.Barrier(ctx)
			cancel()
			if err == nil {
				return
			}
			sleep.For(s.ctx, outageWait)
		}
	})
}
