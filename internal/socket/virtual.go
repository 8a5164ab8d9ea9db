package socket

import (
	"net"
	"syscall"
)

// Virtual is a connection that has no descriptor, and offers what would otherwise take system calls.
type Virtual interface {
	// Poll reads what has arrived, and fails with syscall.EAGAIN if that is nothing.
	Poll(p []byte) (int, error)
	// Shutdown ends the sending direction, or both.
	Shutdown(both bool)
	// PeerState reports whether the peer has closed its side, and whether there is something to read.
	PeerState() (ended, unread bool)
}

func pollVirtual(conn net.Conn, p []byte) (int, error) {
	if v, ok := conn.(Virtual); ok {
		return v.Poll(p)
	}
	return 0, syscall.EAGAIN
}
