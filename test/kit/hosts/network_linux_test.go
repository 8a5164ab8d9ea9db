package hosts

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// addGreeter adds the host "server", which sends one byte on each connection.
func addGreeter(t *testing.T, n *Network, addr string) (listener net.Listener) {
	h := &host{name: "server", addr: netip.MustParseAddr(addr)}
	var err error
	h.namespace, err = inNewNamespace(func() (err error) {
		if h.device, err = newInterface(addr); err == nil {
			listener, err = net.Listen("tcp", addr+":0")
		}
		return err
	})
	must(t, err)
	n.connect(h)

	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			io.WriteString(conn, "*")
			conn.Close()
		}
	}()
	return listener
}

// The outage tests would pass for the wrong reason if a fault produced an error instead of silence.
func TestFaultsAreSilent(t *testing.T) {
	if !IsIsolated() {
		if err := Available(); err != nil {
			t.Skipf("needs %v", err)
		}
		if out, err := Isolated("-test.run=^" + t.Name() + "$").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}

	subnet, err := Subnet()
	must(t, err)
	n, err := New(subnet.Prefix(), nil)
	must(t, err)
	defer n.Close()
	listener := addGreeter(t, n, subnet.Host(1))

	const brief, ample = 100 * time.Millisecond, time.Minute
	greet := func(connectLimit, readLimit time.Duration) error {
		conn, err := net.DialTimeout("tcp", listener.Addr().String(), connectLimit)
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(readLimit))
		_, err = conn.Read(make([]byte, 1))
		return err
	}
	wantTimeout := func(fault, op string, err error) {
		if failed, ok := errors.AsType[*net.OpError](err); !ok || failed.Op != op || !os.IsTimeout(err) {
			t.Errorf("%s: got %v, want a %s timeout", fault, err, op)
		}
	}

	n.Cut("server", Clients)
	wantTimeout("cut off", "dial", greet(brief, ample))
	n.Reconnect("server")

	n.DelayGreetings("server", time.Hour)
	wantTimeout("slow", "read", greet(ample, brief))
	n.DelayGreetings("server", brief)
	must(t, greet(ample, ample))

	n.PowerOff("server")
	listener.Close()
	wantTimeout("powered off", "dial", greet(brief, ample))
	must(t, n.PowerOn("server"))
	if err := greet(ample, ample); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("powered on: got %v, want a refused connection", err)
	}
}
