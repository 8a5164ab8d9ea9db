package imap

import (
	"context"
	"errors"
	"slices"
	"time"

	"murder/internal/auth"
)

const (
	// groupsFor is how long a session may see by a membership that its user has no more.
	groupsFor = 5 * time.Minute
	// groupsWait is how long a command waits for a source that is slow. The answer counts when it comes.
	groupsWait = 40 * time.Millisecond
)

const accountGone = "This account is no longer available"

// membership is what a source says of a user while he is logged in.
type membership struct {
	groups []string
	err    error
}

// refreshAccount asks once in a while for the user's groups, and whether he may still be here. What cannot be
// asked is believed.
func (s *session) refreshAccount() error {
	if s.phase == fresh {
		return nil
	}
	wait := time.Duration(0)
	if s.member == nil {
		if time.Since(s.groupsAt) < groupsFor {
			return nil
		}
		wait, s.groupsAt, s.member = groupsWait, time.Now(), make(chan membership, 1)
		go func(ctx context.Context, answer chan<- membership, user string, conn auth.Conn) {
			groups, err := s.cfg.Auth.Groups(ctx, user, conn)
			answer <- membership{groups, err}
		}(context.WithoutCancel(s.ctx), s.member, string(s.user), s.authConn())
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case m := <-s.member:
		s.member = nil
		return s.become(m)
	case <-timer.C:
		return nil
	}
}

func (s *session) become(m membership) error {
	switch {
	case m.err == nil:
		s.groups = append(slices.Clip(m.groups), s.tokenGroups...)
	case errors.Is(m.err, auth.ErrRejected) && s.known: // or it has ended
		s.log().Info("session closed: the account no longer exists or is disabled")
		s.sayBye("", accountGone)
		return errLogout
	case errors.Is(m.err, auth.ErrUnknownUser):
		s.groups = s.tokenGroups
	default:
		s.log().Warn("group lookup failed; keeping the previous groups", "err", m.err)
	}
	return nil
}
