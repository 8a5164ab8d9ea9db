//go:build !linux

package listen

import (
	"errors"
	"net"
	"net/netip"
)

// peerUID is known on Linux only; elsewhere a list of users lets nobody in.
func peerUID(*net.UnixConn) (uint32, error) { return 0, errors.ErrUnsupported }

func tcpOwner(_, _ netip.AddrPort) (uid uint32, open bool, err error) {
	return 0, false, errors.ErrUnsupported
}
