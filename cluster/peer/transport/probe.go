package transport

import (
	"context"
	"crypto/rand"
	"errors"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/internal/network"
)

// Outbound returns a port that does not listen, for a command that runs on a stopped node and only calls Probe.
func Outbound(keys *identity.Keys, advertise string, on *network.Network) *Port {
	p := &Port{Advertise: advertise, Instance: rand.Text(), network: on}
	p.Keys.Store(keys)
	return p
}

// Probe connects to whichever member answers at an address, calls use with the link and that member's ID, and disconnects.
// Unlike other links it ignores gossip and does not report this node's position.
func (p *Port) Probe(ctx context.Context, addr string, use func(l *Link, node string)) error {
	conn, err := p.dial(ctx, addr, identity.ProtocolRPC, "")
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })()
	l, _, err := openLink(conn, addr, Self{Wire: WireVersion, Silence: handshakeTimeout})
	if err != nil {
		return err
	}
	defer l.close()
	peer, err := p.Keys.Load().Verify(conn.ConnectionState().PeerCertificates)
	if err == nil {
		l.Coordinator = peer.Role == identity.Coordinator
		use(l, peer.Node)
	}
	return err
}

// CheckVacant refuses an address for a node if another member responds there. After a timeout the error is temporary: a member
// may hang there.
func (p *Port) CheckVacant(ctx context.Context, addr, node string) error {
	occupant := node
	err := p.Probe(ctx, addr, func(_ *Link, peer string) { occupant = peer })
	switch {
	case occupant != node:
		return outcome.Refuse("address %s is in use by the live node %s: give node %s its own cluster.advertise", addr, occupant, node)
	case errors.Is(err, context.DeadlineExceeded):
		return outcome.NotProposed("checking which node is at %s: %v", addr, err)
	}
	return nil
}
