package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"murder/cluster/peer/identity"
)

// A tunnel connects two nodes through a third when the network between them has failed.
//
// The client authenticates with ALPN identity.ProtocolTunnel and sends a call frame whose payload is the target's node ID.
// The third node connects to the target's cluster port and sends an empty answer frame, or closes the connection. Both
// then leave TLS, and the TCP connection carries an ordinary TLS session between client and target, which the third node
// cannot read. Older releases fail the first handshake, but work as targets.

const (
	tunnelAfter = 500 * time.Millisecond // head start of the direct connection
	directRetry = 5 * time.Second        // how often an open tunnel checks whether it is still needed
)

// Tunnels decides which connections may use a tunnel.
type Tunnels interface {
	// Via returns the cluster addresses of the nodes through which this node may reach target.
	Via(target string) []string
	// Target returns the cluster address of target if this node may connect client to it.
	Target(client identity.Member, target string) (addr string, ok bool)
}

// connect opens a TCP connection to a node's cluster port: directly, or else through the first tunnel that opens. The
// error is that of the direct attempt.
func (p *Port) connect(ctx context.Context, node, addr string) (net.Conn, error) {
	var vias []string
	if p.Tunnels != nil && node != "" {
		vias = p.Tunnels.Via(node)
	}
	if len(vias) == 0 {
		return p.dialTCP(ctx, addr)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tunnels := make([]net.Conn, len(vias))
	var attempts sync.WaitGroup
	for i, via := range vias {
		attempts.Go(func() {
			select {
			case <-time.After(tunnelAfter):
			case <-ctx.Done():
				return
			}
			if conn, err := p.openTunnel(ctx, via, node); err == nil {
				tunnels[i] = conn
				cancel()
			}
		})
	}
	conn, err := p.dialTCP(ctx, addr)
	if err == nil || errors.Is(err, syscall.ECONNREFUSED) { // the network works
		cancel()
	}
	attempts.Wait()

	for i, tunnel := range tunnels {
		switch {
		case tunnel == nil:
		case err == nil:
			tunnel.Close()
		default:
			p.log.Warn("no direct connection to a node; using a tunnel through a coordinator", "peer", node, "address", addr, "via", vias[i],
				"hint", "check the network and firewalls between the two hosts")
			conn, err = p.untilReachable(tunnel, addr), nil
		}
	}
	return conn, err
}

func (p *Port) openTunnel(ctx context.Context, via, target string) (net.Conn, error) {
	raw, err := p.dialTCP(ctx, via)
	if err != nil {
		return nil, err
	}
	keep := context.AfterFunc(ctx, func() { raw.Close() })

	conn := tls.Client(raw, p.Keys.Load().ClientConfig(identity.ProtocolTunnel, ""))
	_, err = conn.Write(AppendFrame(nil, FrameCall, 0, func(dst []byte) []byte { return append(dst, target...) }))
	var response Frame
	if err == nil {
		response, err = ReadFrame(conn)
	}
	if err == nil && response.Kind != FrameAnswer {
		err = errors.New("tunnel refused")
	}

	if !keep() {
		return nil, ctx.Err()
	}
	if err != nil {
		raw.Close()
		return nil, err
	}
	return raw, nil
}

// tunnelConn is the client's end of a tunnel.
type tunnelConn struct {
	net.Conn
	stopWatching context.CancelFunc
}

func (c tunnelConn) Close() error {
	c.stopWatching()
	return c.Conn.Close()
}

// untilReachable closes a tunnel once addr can be reached directly, so that its user stops depending on the third node.
func (p *Port) untilReachable(tunnel net.Conn, addr string) net.Conn {
	ctx, cancel := context.WithCancel(p.ctx)
	go func() {
		defer tunnel.Close()
		for {
			select {
			case <-time.After(directRetry):
			case <-ctx.Done():
				return
			}
			if p.reachesQuickly(ctx, addr) {
				return
			}
		}
	}()
	return tunnelConn{tunnel, cancel}
}

func (p *Port) reachesQuickly(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, tunnelAfter)
	defer cancel()
	return p.Reaches(ctx, addr) == nil
}

// serveTunnel is the third node's part. raw is the TCP connection under conn.
func (p *Port) serveTunnel(conn *tls.Conn, raw net.Conn, client identity.Member) {
	defer p.track(conn, "").Close()
	defer raw.Close() // first, or closing conn would write a TLS alert into the tunnel

	ctx, cancel := context.WithTimeout(p.ctx, handshakeTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { raw.Close() })
	request, err := ReadFrame(conn)
	if err != nil || p.Tunnels == nil {
		return
	}
	addr, ok := p.Tunnels.Target(client, string(request.Payload))
	if !ok {
		return
	}
	target, err := p.dialTCP(ctx, addr)
	if err != nil {
		return
	}
	defer target.Close()
	if _, err := conn.Write(AppendFrame(nil, FrameAnswer, 0, nil)); err != nil {
		return
	}
	keep()

	// Both ends have timeouts and report errors. TCP keepalive ends the tunnel if both vanish.
	ended := make(chan struct{}, 2)
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		ended <- struct{}{}
	}
	p.wg.Go(func() { forward(target, raw) })
	p.wg.Go(func() { forward(raw, target) })
	select {
	case <-ended:
	case <-p.ctx.Done():
	}
}

// Reroute closes this node's Raft connections to a node that it cannot reach directly, if new ones could use a tunnel.
// Raft would otherwise wait for a timeout on each connection in its pool.
func (p *Port) Reroute(node, addr string) {
	if p.Tunnels == nil || len(p.Tunnels.Via(node)) == 0 {
		return
	}
	var suspect []*tls.Conn
	p.mu.Lock()
	for conn, to := range p.conns {
		if to == node {
			suspect = append(suspect, conn)
		}
	}
	p.mu.Unlock()

	if len(suspect) == 0 || p.reachesQuickly(p.ctx, addr) {
		return
	}
	for _, conn := range suspect {
		conn.NetConn().Close()
	}
}
