package socket

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// BoundRetransmission makes the kernel end a connection whose peer leaves data unacknowledged for so long (tcp(7),
// TCP_USER_TIMEOUT). Without it that takes a quarter of an hour, and keepalive does not run while data is on its way.
func BoundRetransmission(c syscall.Conn, limit time.Duration) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if e := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
	}); e != nil {
		return e
	}
	return err
}
