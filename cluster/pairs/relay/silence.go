package relay

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"murder/internal/mbox"
	"murder/internal/sleep"
)

// With sync_rightnow_channel, a delivery waits for the replica, so a replica that hangs would stall all mail. A slow command and
// a hung server look alike. A second login tells them apart.

const (
	suspectAfter = 2 * time.Second
	// silentAfter is added to the time of a replica's last login. Cyrus looks up the client's name before each greeting
	// (global.c, get_clienthost), which takes 5 seconds for each name server that is down.
	silentAfter = 7 * time.Second
	dialLimit   = 45 * time.Second
	// degradedFor is how long an agent prefers other coordinators after this one has failed to reach its replica.
	degradedFor = 10 * time.Second
)

var (
	errSilent = errors.New("the replica does not respond")
	errSlow   = errors.New("the replica has not finished a command within replication.timeout")
)

// silence is the state of a replica that is being probed.
type silence struct {
	confirmed bool // backends are held without a new attempt
}

func (s *Service) checkSilence(c *session) {
	switch silent, overdue := c.dialogue.silence(time.Now(), s.cfg.Timeout()); {
	case c.delayed.Load():
	case overdue:
		s.giveUp(c, errSlow)
	case silent > suspectAfter:
		s.suspect(c.replica, false)
	}
}

// giveUp ends a session whose replica does not respond.
func (s *Service) giveUp(c *session, reason error) {
	s.mu.Lock()
	b := s.historyOf(c.backend)
	b.refusal, b.degraded = refusal{text: reason.Error(), at: time.Now()}, time.Now()
	s.mu.Unlock()
	c.cut(reason)
}

func (s *Service) degraded(agent string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.history {
		if b.agent == agent && time.Since(b.degraded) < degradedFor {
			return true
		}
	}
	return false
}

// patience returns how long a login may take before the replica counts as silent.
func (s *Service) patience(replica mbox.Server) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loginTime[replica] + silentAfter
}

func (s *Service) isSilent(replica mbox.Server) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.silent[replica] != nil && s.silent[replica].confirmed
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
	for retry := true; retry; retry = sleep.For(ctx, renewEvery) {
		result := make(chan error, 1)
		go func() { result <- s.TryLogin(ctx, replica) }()

		var err error
		select {
		case err = <-result:
		case <-time.After(s.patience(replica)):
			s.confirmSilence(replica, state)
			err = <-result // a late success raises the patience
		}
		if !timedOut(err) {
			break
		}
		s.confirmSilence(replica, state)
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

func (s *Service) confirmSilence(replica mbox.Server, state *silence) {
	s.mu.Lock()
	state.confirmed = true
	s.mu.Unlock()

	for _, c := range s.open() {
		if c.replica == replica && c.relaying.Load() {
			s.giveUp(c, errSilent)
		}
	}
}

// timedOut includes a host on the local network that is off: the kernel reports that after about three seconds.
func timedOut(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, syscall.EHOSTUNREACH)
}
