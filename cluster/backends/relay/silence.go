package relay

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"murder/internal/mbox"
)

// With sync_rightnow_channel, a delivery waits for the replica, so a replica that hangs would stall all mail. A slow command and
// a hung server look alike. A second login tells them apart.

const (
	suspectAfter = 2 * time.Second
	dialLimit    = 5 * time.Second
)

var (
	errSilent = errors.New("the replica does not respond")
	errSlow   = errors.New("the replica has not finished a command within replication.timeout")
)

// silence is the state of a replica that is being probed.
type silence struct {
	confirmed bool // logins are refused without a new attempt
}

func (s *Service) checkSilence(c *session) {
	switch since := c.waiting.Load(); {
	case since == nil:
	case time.Since(*since) > s.cfg.Timeout():
		c.cut(errSlow)
	case time.Since(*since) > suspectAfter:
		s.suspect(c.replica, false)
	}
}

// suspect probes a replica, unless that is being done already.
func (s *Service) suspect(replica mbox.Server, confirmed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.silent[replica] == nil {
		state := &silence{confirmed}
		s.silent[replica] = state
		s.host.Go(func(ctx context.Context) { s.probe(ctx, replica, state) })
	}
}

// probe logs in until the attempt no longer times out. A replica that refuses connections delays nobody.
func (s *Service) probe(ctx context.Context, replica mbox.Server, state *silence) {
	for ctx.Err() == nil {
		if !timedOut(s.TryLogin(ctx, replica)) {
			break
		}
		s.mu.Lock()
		state.confirmed = true
		s.mu.Unlock()
		for _, c := range s.open() {
			if c.replica == replica {
				c.cut(errSilent)
			}
		}
		select {
		case <-time.After(renewEvery):
		case <-ctx.Done():
		}
	}
	s.mu.Lock()
	state.confirmed = false
	s.mu.Unlock()
	time.AfterFunc(suspectAfter, func() { // spaces out the probes during a slow command
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.silent, replica)
	})
}

// timedOut includes a host on the local network that is off: the kernel reports that after about three seconds.
func timedOut(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, syscall.EHOSTUNREACH)
}
