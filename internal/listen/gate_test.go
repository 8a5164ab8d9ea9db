package listen

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
)

// guest is a session that notes what it is told.
type guest struct {
	conn    net.Conn
	polite  bool // is busy when first asked, and leaves when asked again
	asked   bool
	once    sync.Once
	left    chan struct{}
	drained chan struct{}
}

func (g *guest) Drain() {
	if !g.asked {
		g.asked = true
		close(g.drained)
	} else if g.polite {
		g.Cut()
	}
}

func (g *guest) Cut() { g.once.Do(func() { close(g.left) }) }

// Shutdown lets in nobody any more, waits for those who leave by themselves, and cuts the others.
func TestGate(t *testing.T) {
	for _, polite := range []bool{true, false} {
		ln := listener(t)
		gate := Gate[*guest]{Limit: NewSlots(Limits{Total: 2}, quiet), Log: quiet}
		inside, refused, served := make(chan *guest), make(chan error, 1), make(chan error)
		go func() {
			served <- gate.Serve(ln, func(conn net.Conn) {
				defer conn.Close()
				g := &guest{conn: conn, polite: polite, left: make(chan struct{}), drained: make(chan struct{})}
				_, leave, err := gate.Enter(AddrPort(conn.RemoteAddr()).Addr(), g, nil)
				if err != nil {
					refused <- err
					return
				}
				defer leave()
				inside <- g
				<-g.left
			})
		}()
		dial := func() {
			c, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
		}
		dial()
		one := <-inside
		dial()
		two := <-inside
		dial()
		if err := <-refused; !errors.Is(err, ErrTotal) {
			t.Errorf("a third: %v", err)
		}
		if n := len(gate.Inside()); n != 2 {
			t.Errorf("%d are inside", n)
		}
		ctx, cancel := context.WithCancel(context.Background())
		if !polite {
			go func() {
				<-one.drained
				<-two.drained
				cancel()
			}()
		}
		if err := gate.Shutdown(ctx); (err == nil) != polite {
			t.Errorf("shutdown: %v", err)
		}
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
		if _, _, err := gate.Enter(AddrPort(ln.Addr()).Addr(), one, nil); !errors.Is(err, ErrClosing) {
			t.Errorf("after the end: %v", err)
		}
		if n := len(gate.Inside()); n != 0 {
			t.Errorf("%d are left", n)
		}
	}
}
