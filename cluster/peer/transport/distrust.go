package transport

import (
	"crypto/tls"
	"crypto/x509"

	"murder/cluster/peer/identity"
)

// Distrust ends all connections with peers that have shown a certificate which is not trusted any more. Who has a good one
// connects again.
func (s *LinkSet) Distrust(trusted func(chain []*x509.Certificate) bool) {
	old := func(c *tls.Conn) bool {
		state := c.ConnectionState()
		if state.NegotiatedProtocol == identity.ProtocolRemoval { // it is for former members, and has a deadline
			return false
		}
		chain := state.PeerCertificates // none: a node that joins
		return len(chain) > 0 && !trusted(chain)
	}
	s.mu.Lock()
	for _, l := range s.links {
		if old(l.Conn) {
			l.Conn.NetConn().Close()
		}
	}
	s.mu.Unlock()
	s.port.mu.Lock()
	defer s.port.mu.Unlock()
	for c := range s.port.conns {
		if old(c) {
			c.NetConn().Close()
		}
	}
}
