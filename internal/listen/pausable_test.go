package listen

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

func TestWhile(t *testing.T) {
	socket, err := TCP("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var paused atomic.Bool
	ln := While(nil, socket, func() bool { return !paused.Load() })
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := ln.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			} else if err == nil {
				conn.Close()
			}
		}
	}()

	limit := time.After(time.Minute)
	for _, open := range []bool{true, false, true, false} {
		paused.Store(!open)
		for accepts(ln.Addr()) != open {
			select {
			case <-time.After(pausePoll / 4):
			case <-ended:
				t.Fatal("a pause has ended the listener")
			case <-limit:
				t.Fatalf("the port is open: %t", !open)
			}
		}
	}

	ln.Close()
	<-ended
}

func accepts(addr net.Addr) bool {
	conn, err := net.Dial("tcp", addr.String())
	if err == nil {
		conn.Close()
	}
	return err == nil
}
