package auth

import (
	"net/netip"
	"slices"
	"time"

	"murder/internal/mbox"
	"murder/internal/recent"
)

// Access is a login for another user, or the opening of another user's mailbox.
type Access struct {
	Account            // of the session
	Mailbox  mbox.Name // "" for a login
	Protocol string
	Client   netip.Addr
	// Routine marks a proxy's login from a webmail server, or from anywhere if none is configured. Client is then that server.
	Routine bool
}

// Opened reports that a session has opened a mailbox that is not its user's.
func (m *Mechanisms) Opened(c Conn, a Account, mailbox mbox.Name) {
	if m.cfg.Audit != nil {
		m.cfg.Audit(Access{Account: a, Mailbox: mailbox, Protocol: c.Protocol, Client: m.Client(c).Addr()})
	}
}

// auditLogin reports a login for another user, if its protocol lets it read or send as that user.
func (m *Mechanisms) auditLogin(c Conn, a Account) {
	if a.By == "" || m.cfg.Audit == nil || !slices.Contains([]string{"imap", "pop3", "sieve", "http", "nntp", "smtp"}, c.Protocol) {
		return
	}
	if a.ByAdmin || len(m.cfg.Webmail) > 0 && !m.fromWebmail(c) {
		m.Opened(c, a, "")
		return
	}
	m.cfg.Audit(Access{Account: a, Protocol: c.Protocol, Client: c.Peer.Addr(), Routine: true})
	m.cfg.Recent.AddLogin(a.Name, recent.Login{At: time.Now(), Protocol: c.Protocol, Mechanism: a.Mech, Peer: m.Client(c).Addr(), Name: a.By})
}
