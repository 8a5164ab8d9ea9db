// Package slowlink is a link of a given rate and delay between two ends on this machine: for tests of what goes over long
// lines. It needs no rights.
package slowlink

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Link relays connections to an address. All of them share its rate, each way for itself.
type Link struct {
	ln     net.Listener
	to     atomic.Pointer[string]
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	there  lane
	back   lane
}

// chunk is what of one connection goes before another has its turn.
const chunk = 4 << 10

// Open makes a link that carries so many octets each second, each of which takes so long. It leads nowhere yet.
func Open(rate int, delay time.Duration) (*Link, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	l := &Link{ln: ln, there: lane{rate: rate, delay: delay}, back: lane{rate: rate, delay: delay}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.wg.Go(l.accept)
	return l, nil
}

// Addr is where the link begins.
func (l *Link) Addr() string { return l.ln.Addr().String() }

// To says where the link leads.
func (l *Link) To(addr string) { l.to.Store(&addr) }

// Close ends the link and all connections over it.
func (l *Link) Close() {
	l.cancel()
	l.ln.Close()
	l.wg.Wait()
}

func (l *Link) accept() {
	for {
		near, err := l.ln.Accept()
		if err != nil {
			return
		}
		l.wg.Go(func() {
			defer near.Close()
			to := l.to.Load()
			if to == nil {
				return
			}
			var d net.Dialer
			far, err := d.DialContext(l.ctx, "tcp", *to)
			if err != nil {
				return
			}
			defer far.Close()
			ctx, cancel := context.WithCancel(l.ctx)
			defer cancel()
			context.AfterFunc(ctx, func() { near.Close(); far.Close() })
			var both sync.WaitGroup
			both.Go(func() { defer cancel(); l.there.carry(ctx, far, near) })
			both.Go(func() { defer cancel(); l.back.carry(ctx, near, far) })
			both.Wait()
		})
	}
}

// lane is one way.
type lane struct {
	rate  int
	delay time.Duration

	mu   sync.Mutex
	free time.Time // when what was sent before has left
}

// take returns when so many octets will have arrived.
func (l *lane) take(octets int) (left, there time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(octets) * time.Second / time.Duration(l.rate))
	return l.free, l.free.Add(l.delay)
}

type parcel struct {
	data []byte
	at   time.Time
}

func (l *lane) carry(ctx context.Context, to io.Writer, from net.Conn) {
	if c, ok := from.(*net.TCPConn); ok {
		_ = c.SetReadBuffer(256 << 10) // the sender shall wait for the link, not fill this machine's memory
	}
	under := make(chan parcel, 1024)
	var arriving sync.WaitGroup
	defer arriving.Wait()
	defer close(under)
	arriving.Go(func() {
		for p := range under {
			if !wait(ctx, p.at) {
				continue
			}
			if _, err := to.Write(p.data); err != nil {
				from.Close()
			}
		}
	})
	for {
		buf := make([]byte, chunk)
		n, err := from.Read(buf)
		if n > 0 {
			left, there := l.take(n)
			select {
			case under <- parcel{buf[:n], there}:
			case <-ctx.Done():
				return
			}
			if !wait(ctx, left) {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

func wait(ctx context.Context, until time.Time) bool {
	t := time.NewTimer(time.Until(until))
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
