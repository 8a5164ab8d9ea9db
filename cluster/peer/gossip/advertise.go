package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// lookupLimit keeps a dead name server from delaying a node's start.
const lookupLimit = 2 * time.Second

// ErrAlone means that the node's address cannot be chosen yet, because no other member is known.
var ErrAlone = errors.New("this host's name resolves to loopback, and no other node is known yet")

// OwnAddress returns the IP address at which the peers reach this node's gossip port, or "" if host does not resolve.
// The protocol carries no names, and Debian's installer maps a host's own name to 127.0.1.1 in /etc/hosts.
// If there is no such address, it returns the loopback address with the error.
func OwnAddress(listen, host string, peers []string) (string, error) {
	own, unresolved := net.ResolveIPAddr("ip", host)
	if unresolved != nil {
		return "", nil //nolint:nilerr // memberlist then chooses an address
	}
	if !own.IP.IsLoopback() || host == "localhost" || net.ParseIP(host) != nil {
		return own.String(), nil
	}

	bound, _, _ := net.SplitHostPort(listen)
	return replaceLoopback(host, own.IP, net.ParseIP(bound), findRoute(peers))
}

// route is how this host reaches the other members.
type route struct {
	known  bool   // at least one member's address resolves
	source net.IP // nil if they are all on this host
}

// findRoute asks the kernel. Connecting a UDP socket sends nothing.
func findRoute(peers []string) (r route) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupLimit)
	defer cancel()

	for _, peer := range peers {
		conn, err := new(net.Dialer).DialContext(ctx, "udp", peer)
		if err != nil {
			continue
		}
		from, to := conn.LocalAddr().(*net.UDPAddr).IP, conn.RemoteAddr().(*net.UDPAddr).IP
		conn.Close()

		r.known = true
		if !to.IsLoopback() && !to.Equal(from) {
			r.source = from
			break
		}
	}
	return r
}

// replaceLoopback chooses the address of a host whose name resolves to loopback. bound may be nil.
func replaceLoopback(host string, loopback, bound net.IP, r route) (string, error) {
	switch {
	case bound.IsLoopback() && r.source != nil:
		return loopback.String(), fmt.Errorf("other hosts cannot reach this node's gossip port, because %s resolves to %s here and "+
			"gossip.listen is on loopback: correct /etc/hosts and gossip.listen, and restart murderd", host, loopback)
	case bound != nil && !bound.IsUnspecified():
		return bound.String(), nil
	case r.source != nil:
		return r.source.String(), nil
	case !r.known:
		return "", ErrAlone
	}
	return loopback.String(), nil
}
