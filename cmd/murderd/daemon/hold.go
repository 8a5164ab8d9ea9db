package daemon

import (
	"net"
	"strings"

	"murder/internal/locate"
	"murder/internal/mbox"
)

// occupants implements locate.Occupants for all protocols.
func (l *serviceList) occupants(held func(mbox.Name) bool) (list []locate.Occupant) {
	for _, s := range l.all() {
		if s.occupants != nil {
			list = append(list, s.occupants(held)...)
		}
	}
	return list
}

// ownTransport returns the first of the addresses in Postfix's syntax, "" if there is none.
func ownTransport(addrs []string) string {
	if len(addrs) == 0 {
		return ""
	}
	if host, port, err := net.SplitHostPort(addrs[0]); err == nil && !strings.HasPrefix(addrs[0], "/") {
		return "lmtp:inet:[" + host + "]:" + port
	}
	return "lmtp:unix:" + addrs[0]
}
