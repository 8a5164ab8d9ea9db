package mupdate

import (
	"slices"

	"murder/internal/mbox"
)

// grant is the identity with which a session logged in. Its Servers include those of a peer rule.
type grant struct {
	name string
	Identity
}

// CloseRevoked closes the sessions whose identity has been removed, or has lost a right. The client can log in again with the
// rights that remain.
func (s *Server) CloseRevoked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if g := c.grant.Load(); g != nil && !c.leaving.Load() && c.exceedsRights(g) {
			s.log.Info("session closed", "user", g.name, "peer", c.peer.String(), "reason", "its identity has lost a right")
			c.leave()
		}
	}
}

func (c *conn) exceedsRights(g *grant) bool {
	now, ok := c.srv.cfg.Roles.Identity(g.name)
	if !ok || now.Role < g.Role || g.Takeover && !now.Takeover || g.Permissive && !now.Permissive {
		return true
	}

	if len(now.Servers) == 0 {
		now.Servers = c.srv.cfg.peerRule(c.peer.Addr()).Servers
	}
	if g.Role != Backend || now.Role != Backend || len(now.Servers) == 0 {
		return false
	}
	return len(g.Servers) == 0 || slices.ContainsFunc(g.Servers, func(s mbox.Server) bool { return !c.among(now.Servers, s) })
}
