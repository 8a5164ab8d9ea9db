package imap

import (
	"net/netip"
	"strconv"
	"strings"
)

// learnOrigin takes the user's address from ID parameters, if a trusted webmail server has sent them.
func (s *session) learnOrigin(params [][2]string) {
	var addr netip.Addr
	var port uint64
	for _, p := range params {
		switch strings.ToLower(p[0]) {
		case "x-originating-ip":
			addr, _ = netip.ParseAddr(strings.Trim(p[1], "[] ")) // anything else counts as no address
		case "x-originating-port":
			port, _ = strconv.ParseUint(p[1], 10, 16)
		}
	}
	c := s.authConn()
	c.Origin = netip.AddrPortFrom(addr.Unmap().WithZone(""), uint16(port))
	if addr.IsValid() && s.cfg.Auth.Client(c) == c.Origin {
		origin := c.Origin
		s.reported.Store(&origin)
	}
}

// client returns the user's address, for logs and backends. Any goroutine may call it.
func (s *session) client() netip.AddrPort {
	if origin := s.reported.Load(); origin != nil {
		return *origin
	}
	return s.peer
}
