package daemon

import (
	"murder/cluster/admin"
	"murder/cluster/users/sessions"
	"murder/internal/mbox"
	"murder/proxy/imap"
	"murder/proxy/login"
)

// canonicalUser converts a name as an operator types it to the form that sessions have.
func (d *daemon) canonicalUser(name string) string { return d.sameNames([]string{name})[0] }

func imapSessions(s *imap.Server) sessions.Server {
	return sessions.Server{Kick: s.Kick, Count: s.SessionCount, CloseBlocking: s.CloseBlocking, List: func() (list []admin.Session) {
		for _, i := range s.Sessions() {
			list = append(list, admin.Session{ID: i.ID, Protocol: "imap", User: i.User, By: i.By, Admin: i.Admin, Peer: i.Peer, TLS: i.TLS, Since: i.Since,
				Active: i.Active, Command: i.Command, Mailbox: i.Mailbox, Detached: i.Detached, Backends: i.Backends, In: i.In, Out: i.Out, Credential: i.Credential})
		}
		return list
	}}
}

// lastFence implements imap.Config.LastFence.
func (d *daemon) lastFence(server mbox.Server) (int64, bool) {
	v := d.node.State()
	b, _ := v.Backend(v.CurrentName(server))
	_, repaired := v.Repaired(v.CurrentName(server))
	return b.FencedAt + int64(repaired), v.Fenced(b.Name)
}

// loginServer is a protocol on top of package login.
type loginServer interface {
	Sessions() []login.Info
	SessionCount() int
	Kick(id, reason string) bool
}

func loginSessions(protocol string, s loginServer) sessions.Server {
	return sessions.Server{Kick: s.Kick, Count: s.SessionCount, List: func() (list []admin.Session) {
		for _, i := range s.Sessions() {
			session := admin.Session{ID: i.ID, Protocol: protocol, User: i.User, By: i.By, Admin: i.Admin, Peer: i.Peer, TLS: i.TLS, Since: i.Since, Active: i.Active,
				Credential: i.Credential}
			if i.Backend != "" {
				session.Backends = []string{i.Backend}
			}
			list = append(list, session)
		}
		return list
	}}
}
