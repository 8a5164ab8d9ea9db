//go:build !linux

package listen

import (
	"errors"
	"net"
	"net/netip"
)

// peerUID is known on Linux only; elsewhere a list of users lets nobody in.
func peerUID(*net.UnixConn) (uint32, error) { return 0, errors.ErrUnsupported }

func findSocket(_, _ netip.AddrPort) (tcpSocket, error) { return tcpSocket{}, errors.ErrUnsupported }
