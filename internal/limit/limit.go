// Package limit keeps a few clients from using up what is there for all: sessions per user, and failed logins
// per address.
//
// IPv6 clients are counted by their /64, which is what one customer gets. Connections from loopback
// are not counted per address: they come from a load balancer or a web mail program on this host.
package limit

import "net/netip"

// Network returns what an address is counted by: IPv4 itself, IPv6 its /64.
func Network(addr netip.Addr) netip.Addr {
	addr = addr.Unmap().WithZone("")
	if addr.Is6() && !addr.IsLoopback() {
		if prefix, err := addr.Prefix(64); err == nil {
			return prefix.Addr()
		}
	}
	return addr
}
