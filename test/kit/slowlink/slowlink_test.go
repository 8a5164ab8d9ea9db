package slowlink

import (
	"io"
	"net"
	"testing"
	"time"
)

// What goes over the link arrives whole and in order, and not sooner than the link allows.
func TestLink(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	const rate, octets, delay = 1 << 20, 512 << 10, 50 * time.Millisecond
	l, err := Open(rate, delay)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.To(ln.Addr().String())
	conn, err := net.Dial("tcp", l.Addr())
	if err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	go func() {
		data := make([]byte, octets)
		for i := range data {
			data[i] = byte(i >> 8)
		}
		conn.Write(data)
		conn.(*net.TCPConn).CloseWrite()
	}()
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(far)
	took := time.Since(begun)
	if err != nil || len(got) != octets {
		t.Fatalf("%d octets, %v", len(got), err)
	}
	for i, b := range got {
		if b != byte(i>>8) {
			t.Fatalf("octet %d is another", i)
		}
	}
	if least := octets*time.Second/rate + delay; took < least {
		t.Errorf("it took %v, and should %v at least", took, least)
	}
	t.Logf("%d octets in %v", octets, took)
}
