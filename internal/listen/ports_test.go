package listen

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// handOver closes old and returns its sockets, as systemd does between two processes.
func handOver(t *testing.T, old *Ports) map[string]*os.File {
	t.Helper()
	held := make(map[string]*os.File)
	old.Bequeath(func(addr string, socket syscall.Conn) bool {
		f, err := socket.(interface{ File() (*os.File, error) }).File()
		if err != nil {
			t.Fatal(err)
		}
		held[addr] = f
		return true
	})
	old.Close()
	return held
}

func TestPortsSurviveARestart(t *testing.T) {
	for network, addr := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		var old, next Ports
		ln, err := old.Listen(addr, func() (net.Listener, error) { return net.Listen(network, addr) })
		if err != nil {
			t.Fatal(err)
		}
		next.Inherit(handOver(t, &old))
		client, err := net.Dial(network, ln.Addr().String())
		if err != nil {
			t.Fatalf("between two processes: %v", err)
		}
		defer client.Close()
		if ln, err = next.Listen(addr, func() (net.Listener, error) { return nil, errors.New("bound again") }); err != nil {
			t.Fatal(err)
		}
		conn, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		if next.Close().IsZero() {
			t.Error("the accept was not recorded")
		}
		if _, err := os.Stat(addr); err == nil {
			t.Error("the socket file is left behind")
		}
	}
}

func TestInheritedPortYieldsToANewAddress(t *testing.T) {
	var old, next Ports
	ln, err := TCP("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	_, port, _ := net.SplitHostPort(addr)
	if _, err := old.Listen("localhost:"+port, func() (net.Listener, error) { return ln, nil }); err != nil {
		t.Fatal(err)
	}
	next.Inherit(handOver(t, &old))
	defer next.Close()
	if _, err := next.Listen(addr, func() (net.Listener, error) { return TCP(addr) }); err != nil {
		t.Error(err)
	}
}

func TestDismissTakesTimeByNumber(t *testing.T) {
	for count, want := range map[int]time.Duration{0: 0, 200: 700 * time.Millisecond, 5000: 5500 * time.Millisecond, 50000: 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			sessions, left := make([]int, count), make([]bool, count)
			for i := range sessions {
				sessions[i] = i
			}
			began := time.Now()
			err := Dismiss(ctx, Grace, sessions, func(i int) bool { return !left[i] }, func(i int) { left[i] = true })
			if took := time.Since(began); err != nil || (took-want).Abs() > 2*dismissPoll {
				t.Errorf("%d sessions took %v, want %v: %v", count, took, want, err)
			}
		})
	}
}
