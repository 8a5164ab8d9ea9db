package cluster

import (
	"crypto/tls"
	"net"
	"testing"

	"murder/cluster/peer/identity"
)

// The idle connections have an address of their own, and are far more than the port's handshake and join slots.
func TestIdleConnectionsKeepNoNodeOut(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.grow(1, 0)
	token, addr := r.token(identity.Frontend), r.leader().port.Ln.Addr().String()

	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	dial := func() net.Conn {
		conn, err := dialer.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	for range 32 {
		conn := tls.Client(dial(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{identity.ProtocolJoin}})
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
	}
	for range 600 {
		dial()
	}

	f1 := r.mustJoin(r.config("f1", identity.Frontend), token)
	if !f1.port.Answers(t.Context(), "c1", addr) {
		t.Error("a member cannot connect")
	}
}
