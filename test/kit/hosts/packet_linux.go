package hosts

import (
	"net/netip"
	"syscall"
)

// packet is an IP packet from the kernel, and therefore well-formed. RFC 791 section 3.1, RFC 9293 section 3.1.
type packet []byte

// connection identifies one of a host's TCP connections.
type connection struct {
	peer  netip.Addr
	ports [4]byte
}

func (p packet) isIPv4() bool            { return p[0]>>4 == 4 }
func (p packet) isTCP() bool             { return p[9] == syscall.IPPROTO_TCP }
func (p packet) destination() netip.Addr { return netip.AddrFrom4([4]byte(p[16:])) }
func (p packet) segment() []byte         { return p[p[0]&0xf*4:] }
func (p packet) connection() connection  { return connection{p.destination(), [4]byte(p.segment())} }
func (p packet) hasData() bool           { return len(p.segment()) > int(p.segment()[12]>>4)*4 }

func (p packet) acceptsConnection() bool {
	const synAck = 0x12
	return p.segment()[13]&synAck == synAck
}
