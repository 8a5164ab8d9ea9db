package grants

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/mbox"
)

const (
	// loginWait is how long a login waits for its grant. Reading needs none, and must work without a quorum.
	loginWait = 2 * time.Second
	// retryRefused is how long a refused claim is not repeated.
	retryRefused = 10 * time.Second
)

// login is an identity's latest login at this agent.
type login struct {
	secret  auth.Secret
	servers []mbox.Server // for which the identity may write

	refusedAt time.Time
}

// LoggedIn tells an agent of a MUPDATE login that may write for the given servers.
func (s *Service) LoggedIn(ctx context.Context, identity string, secret auth.Secret, servers []mbox.Server) {
	s.mu.Lock()
	l := s.logins[identity]
	l.secret, l.servers = secret, servers
	s.logins[identity] = l
	s.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, loginWait)
	defer cancel()
	_ = s.claim(ctx, identity) // Write tries again
}

// Write changes the map for one MUPDATE session at an agent, after it has claimed the session's backends.
func (s *Service) Write(ctx context.Context, writes []mbox.Write) ([]mbox.Verdict, error) {
	if len(writes) > 0 && writes[0].Kind != mbox.EndSession {
		if err := s.claim(ctx, writes[0].By.Identity); err != nil {
			// The claim's outcome may be unknown, but no write was sent.
			return nil, fmt.Errorf("%w: %s", mbox.ErrUnavailable, err.Error())
		}
	}

	verdicts, err := s.host.Write(ctx, writes)
	for i, v := range verdicts {
		if server := writes[i].Location.Server(); v.Outcome == mbox.NotPermitted && server != "" {
			s.mu.Lock()
			s.refused = server
			s.mu.Unlock()
		}
	}
	return verdicts, err
}

// claim asks for the grants that an identity's sessions lack. It fails only if the leader gave no response.
func (s *Service) claim(ctx context.Context, identity string) error {
	s.mu.Lock()
	l := s.logins[identity]
	s.mu.Unlock()

	v := s.host.State()
	justRefused := time.Since(l.refusedAt) < retryRefused
	if justRefused || len(lacking(v, s.host.ID, l.servers)) == 0 {
		return nil
	}

	_, err := callClaim.Leader(ctx, s.host, claim{identity, l.secret})
	if err == nil || outcome.ClassOf(err) != outcome.ClassRefused {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	l = s.logins[identity]
	l.refusedAt = time.Now()
	s.logins[identity] = l
	return nil
}

// lacking returns those of the servers for which an agent may not write.
func lacking(v *fsm.View, agent string, servers []mbox.Server) []mbox.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(server mbox.Server) bool { return v.WritesFor(agent, server) })
}
