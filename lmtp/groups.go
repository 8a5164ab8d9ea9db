package lmtp

import (
	"context"
	"errors"

	"murder/internal/auth"
	"murder/internal/mbox"
)

// refusedByGroup reports whether server's "unknown" for a shared mailbox is final. Cyrus gives that reply to a sender
// without rights, but also if it has lost the mailbox. The mail is therefore deferred if our own sources put the sender
// in a group that may post, or cannot be queried.
func (s *Server) refusedByGroup(ctx context.Context, route Route, server mbox.Server, poster string) bool {
	if route.Status != Found || !route.ByGroup || route.Server != server {
		return false
	}
	var groups []string
	if s.cfg.Auth != nil {
		var err error
		groups, err = s.cfg.Auth.Groups(ctx, poster, auth.Conn{Protocol: "lmtp"})
		if err != nil && !errors.Is(err, auth.ErrRejected) && !errors.Is(err, auth.ErrUnknownUser) {
			return false
		}
	}
	return !route.acl.RightsOf(mbox.UserID(poster), groups).Has(mbox.Post)
}
