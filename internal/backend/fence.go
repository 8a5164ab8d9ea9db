package backend

import (
	"sync"

	"murder/internal/mbox"
)

// ErrFenced is Dial's error for a server with Settings.Fenced.
var ErrFenced = kindOf(ErrDown, "fenced after a failover")

// ErrUnknown is Dial's error for a server with Settings.Unknown. Other nodes recognize its first two words.
var ErrUnknown = kindOf(ErrDown, "unknown server, neither registered nor configured")

// openConns are the established connections to one server.
type openConns struct {
	mu  sync.Mutex
	all map[*Conn]struct{}
}

func (o *openConns) add(c *Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.all == nil {
		o.all = make(map[*Conn]struct{})
	}
	o.all[c] = struct{}{}
}

func (o *openConns) remove(c *Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.all, c)
}

// Disconnect makes all connections to a server fail as if the server had closed them. A host that has lost power closes
// none. It shuts the sockets down and does not close them, so that it also wakes a session that waits in a poller.
func (s *Set) Disconnect(name mbox.Server) {
	s.mu.RLock()
	srv := s.servers[name]
	s.mu.RUnlock()
	if srv != nil {
		srv.open.disconnect(func(*Conn) bool { return true })
	}
}

func (o *openConns) disconnect(which func(*Conn) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c := range o.all {
		if !which(c) {
			continue
		}

		if tcp, ok := c.raw.(interface {
			CloseRead() error
			CloseWrite() error
		}); ok {
			_, _ = tcp.CloseRead(), tcp.CloseWrite() // they fail only if it is closed already
		} else {
			c.raw.Close()
		}
		delete(o.all, c)
	}
}

// Closed reports whether Close has been called.
func (c *Conn) Closed() bool { return c.closed.Load() }
