package mupdate

import (
	"context"
	"slices"

	"murder/internal/auth"
	"murder/internal/mbox"
)

// Roles says what clients may do. It is asked at each login, so its answers may change while the server runs.
type Roles interface {
	// Identity returns the rights of an authenticated name.
	Identity(name string) (Identity, bool)
	PeerRules() []PeerRule
	// LoggedIn is called after a successful login, before the client gets the response.
	LoggedIn(context.Context, auth.Result)
}

// fixedRoles are Config.Identities and Config.Peers.
type fixedRoles struct {
	identities map[string]Identity
	peers      []PeerRule
}

func (r fixedRoles) Identity(name string) (Identity, bool) {
	id, ok := r.identities[name]
	return id, ok
}

func (r fixedRoles) PeerRules() []PeerRule               { return r.peers }
func (fixedRoles) LoggedIn(context.Context, auth.Result) {}

// revoked reports whether the session's identity has been removed, or given a lower role, since its login.
func (c *conn) revoked() bool {
	if !c.named {
		return false
	}
	id, ok := c.srv.cfg.Roles.Identity(c.session.Identity)
	return !ok || id.Role < c.role
}

// current returns a server's name in the map. A renamed backend uses its former name until Cyrus is reconfigured, and
// its identity may still be bound to that name afterwards.
func (c *conn) current(server mbox.Server) mbox.Server {
	return mbox.CurrentName(c.srv.cfg.Directory.View(), server)
}

// among reports whether a list has a server, under any of its names.
func (c *conn) among(list []mbox.Server, server mbox.Server) bool {
	return slices.Contains(list, server) ||
		slices.ContainsFunc(list, func(s mbox.Server) bool { return c.current(s) == c.current(server) })
}
