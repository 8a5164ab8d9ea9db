package listen

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A connection has from its listener that a peer who vanishes is noticed.
func TestKeepAlive(t *testing.T) {
	ln, err := TCP("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	checkKeepalive(t, ln, 60, 10, 3)
}

func TestKeepaliveChangesAtARestart(t *testing.T) {
	var old, next Ports
	ln, err := old.ListenTCP("127.0.0.1:0", net.KeepAliveConfig{Enable: true, Idle: 3 * time.Minute, Interval: time.Minute, Count: 10})
	if err != nil {
		t.Fatal(err)
	}
	checkKeepalive(t, ln, 180, 60, 10)

	next.Inherit(handOver(t, &old))
	defer next.Close()
	ln, err = next.ListenTCP("127.0.0.1:0", net.KeepAliveConfig{Enable: true, Idle: 9 * time.Hour, Interval: 9 * time.Hour, Count: 127})
	if err != nil {
		t.Fatal(err)
	}
	checkKeepalive(t, ln, 32400, 32400, 127)
}

func checkKeepalive(t *testing.T, ln net.Listener, idle, interval, count int) {
	t.Helper()
	far, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) {
		for _, o := range [...]struct{ level, name, want int }{
			{unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1}, {unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, idle},
			{unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, interval}, {unix.IPPROTO_TCP, unix.TCP_KEEPCNT, count}, {unix.IPPROTO_TCP, unix.TCP_NODELAY, 1},
		} {
			if got, err := unix.GetsockoptInt(int(fd), o.level, o.name); err != nil || got != o.want {
				t.Errorf("option %d: %d %v, want %d", o.name, got, err, o.want)
			}
		}
	})
}
