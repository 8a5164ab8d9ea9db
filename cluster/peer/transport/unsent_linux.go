package transport

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// unsentOf asks the kernel: what it has taken may be megabytes, which take a slow link seconds (tcp(7), SIOCOUTQ).
func unsentOf(c net.Conn) func() (int, bool) {
	var raw syscall.RawConn
	if s, ok := c.(syscall.Conn); ok {
		raw, _ = s.SyscallConn()
	}
	return func() (octets int, ok bool) {
		if raw == nil {
			return 0, false
		}
		var failed error
		err := raw.Control(func(fd uintptr) { octets, failed = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
		return octets, err == nil && failed == nil
	}
}
