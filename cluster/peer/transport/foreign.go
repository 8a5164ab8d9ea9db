package transport

import (
	"net"
	"slices"
	"time"

	"murder/cluster/peer/identity"
)

// Contact is an attempt to open a Raft connection that failed in the TLS handshake. Only coordinators open such connections, and
// only to their members, so it suggests that another cluster has a member at this address. It is not authenticated.
type Contact struct {
	Host string
	At   time.Time
}

func (p *Port) noteFailedHandshake(peer net.Addr, protocols []string) {
	isRaft := func(protocol string) bool {
		_, ok := identity.RaftEpoch(protocol)
		return ok
	}
	if slices.ContainsFunc(protocols, isRaft) {
		host, _, _ := net.SplitHostPort(peer.String())
		p.Foreign.Store(&Contact{Host: host, At: time.Now()})
	}
}
