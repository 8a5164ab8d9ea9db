// Package network is where a node dials, listens and resolves, so that several nodes can run in one process.
package network

import (
	"context"
	"net"
	"net/netip"
)

// Network replaces parts of the operating system's network. A nil Network replaces nothing, and neither does a nil field.
// An address is host:port, or the path of a unix socket.
type Network struct {
	DialFunc   func(ctx context.Context, address string) (net.Conn, error)
	ListenFunc func(address string) (net.Listener, error)
	LookupFunc func(ctx context.Context, host string) ([]netip.Addr, error)
}

// Dial connects to a TCP address. Of the dialer's settings, a DialFunc keeps only the timeout.
func (n *Network) Dial(ctx context.Context, d net.Dialer, address string) (net.Conn, error) {
	if n == nil || n.DialFunc == nil {
		return d.DialContext(ctx, "tcp", address)
	}

	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	return n.DialFunc(ctx, address)
}

// DialUnix connects to a unix socket.
func (n *Network) DialUnix(ctx context.Context, path string) (net.Conn, error) {
	if n == nil || n.DialFunc == nil {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return n.DialFunc(ctx, path)
}

// Listen listens on a TCP address.
func (n *Network) Listen(address string) (net.Listener, error) {
	return n.ListenWith(address, func() (net.Listener, error) { return net.Listen("tcp", address) })
}

// ListenWith is Listen for a caller that has its own way to bind a socket of the operating system.
func (n *Network) ListenWith(address string, bind func() (net.Listener, error)) (net.Listener, error) {
	if n == nil || n.ListenFunc == nil {
		return bind()
	}
	return n.ListenFunc(address)
}

// Lookup returns a host's addresses, in the order in which they should be tried.
func (n *Network) Lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if n == nil || n.LookupFunc == nil {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}
	return n.LookupFunc(ctx, host)
}
