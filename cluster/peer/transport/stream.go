package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"murder/cluster/peer/identity"
)

// stream carries Cyrus's replication from an agent to a coordinator. Cyrus verifies no certificate (tls.c,
// tls_init_clientengine), so it is the agent that checks who gets the password.
type stream struct{ *tls.Conn }

// Close sends no TLS alert, which would wait for a peer that hangs.
func (s stream) Close() error { return s.NetConn().Close() }

// SetLinger lets the agent discard what a connection has not sent.
func (s stream) SetLinger(seconds int) error {
	if tcp, ok := s.NetConn().(*progress).Conn.(interface{ SetLinger(int) error }); ok {
		return tcp.SetLinger(seconds)
	}
	return nil
}

// DialStream opens a stream to a coordinator, which must prove that it has its pinned key. It uses no tunnel, because the
// caller can choose another coordinator.
func (p *Port) DialStream(ctx context.Context, node, addr string) (net.Conn, error) {
	keys := p.Keys.Load()
	if keys == nil {
		return nil, errors.New("this node is not a member of a cluster yet")
	}
	conn, err := p.DialTLS(ctx, addr, keys.ClientConfig(identity.ProtocolReplication, node))
	if err != nil {
		return nil, err
	}
	return stream{conn}, nil
}

func (p *Port) acceptStream(conn *tls.Conn) error {
	accept := p.AcceptStream.Load()
	if accept == nil {
		return errors.New("this node relays no replication")
	}
	(*accept)(stream{conn})
	return nil
}
