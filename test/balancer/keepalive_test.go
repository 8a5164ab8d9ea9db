//go:build cyrus && linux

package balancer

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"murder/test/kit/harness"
	"murder/test/kit/wait"
)

// setReception makes the client's socket drop all packets, or accept them again.
func (c *client) setReception(on bool) {
	verdict := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}
	if on {
		verdict.K = 1 << 20 // bytes to accept
	}

	raw, err := c.tcp.SyscallConn()
	check(c.t, err)
	check(c.t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &verdict})
	}))
	check(c.t, err)
}

func TestPhoneWithoutReception(t *testing.T) {
	s := startSite(t, "f2/keepalive.idle=1s", "f2/keepalive.interval=1s", "f2/keepalive.count=2")
	phones := []*client{s.idle(t, frontend1), s.idle(t, balancer)}
	for _, c := range phones {
		c.setReception(false)
	}

	s.idle(t, frontend2).setReception(false)
	wait.Until(t, time.Minute, "the short keepalive to close its session", func() bool { return len(s.sessions(t)) == len(phones) })
	if harness.IsLong() {
		time.Sleep(5 * time.Minute) // the kernel's timers cannot be advanced
	}

	for _, c := range phones {
		c.setReception(true)
	}
	s.deliver(t)
	for _, c := range phones {
		c.do("", "* 1 EXISTS")
	}
}
