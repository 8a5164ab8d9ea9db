package socketmap

import (
	"net"
	"net/netip"
	"testing"
)

func TestAllowedNetworks(t *testing.T) {
	open := &Server{}
	limited := &Server{cfg: Config{Allowed: []netip.Prefix{netip.MustParsePrefix("192.0.2.30/32")}}}

	for peer, want := range map[net.Addr]bool{
		&net.TCPAddr{IP: net.IP{192, 0, 2, 30}}:            true,
		&net.TCPAddr{IP: net.ParseIP("::ffff:192.0.2.30")}: true,
		&net.TCPAddr{IP: net.ParseIP("192.0.2.31")}:        false,
		&net.TCPAddr{IP: net.IPv6loopback}:                 false,
		&net.UnixAddr{Net: "unix"}:                         true,
	} {
		if got := limited.allows(peer); got != want {
			t.Errorf("%s: allowed = %t, want %t", peer, got, want)
		}
		if !open.allows(peer) {
			t.Errorf("%s is refused without a list", peer)
		}
	}
}
