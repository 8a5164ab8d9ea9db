package auth

import (
	"net/netip"
	"slices"
)

// Client returns the address of the user on c: the one that a trusted webmail server has reported, or else the peer's.
func (m *Mechanisms) Client(c Conn) netip.AddrPort {
	if c.Origin.IsValid() && m.fromWebmail(c) {
		return c.Origin
	}
	return c.Peer
}

func (m *Mechanisms) fromWebmail(c Conn) bool {
	peer := c.Peer.Addr().Unmap().WithZone("")
	return slices.ContainsFunc(m.cfg.Webmail, func(p netip.Prefix) bool { return p.Contains(peer) })
}

// limited returns the address at which failed logins on c are counted. A webmail server that reports no client
// stands for all its users, so it gets the zero address, which is never blocked.
func (m *Mechanisms) limited(c Conn) netip.Addr {
	if !c.Origin.IsValid() && m.fromWebmail(c) {
		return netip.Addr{}
	}
	return m.Client(c).Addr()
}
