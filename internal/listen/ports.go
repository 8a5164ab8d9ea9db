package listen

import (
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"murder/internal/network"
)

// Ports are all listening sockets of a process, by configured address. They can come from the previous process and go
// to the next one, so that a restart refuses no connection. The zero value is ready.
type Ports struct {
	Network *network.Network

	lastAccept atomic.Pointer[time.Time]

	mu        sync.Mutex
	inherited map[string]*os.File
	open      []*port
}

// port is one listening socket.
type port struct {
	net.Listener
	of        *Ports
	addr      string
	inherited bool
	keepalive net.KeepAliveConfig
	accepting sync.RWMutex // read-locked during Accept
}

// Accept implements net.Listener.
func (p *port) Accept() (net.Conn, error) {
	p.accepting.RLock()
	defer p.accepting.RUnlock()
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	p.of.lastAccept.Store(new(time.Now()))
	if tcp, ok := conn.(*net.TCPConn); ok && p.inherited { // net.FileListener has set Go's default of 15 s
		// This fails only if the client has left, which the first read reports.
		_ = tcp.SetKeepAliveConfig(p.keepalive)
	}
	return conn, nil
}

// closeAndWait returns when lastAccept includes a client that was being accepted.
func (p *port) closeAndWait() {
	p.Close()
	p.accepting.Lock()
	defer p.accepting.Unlock()
}

// Inherit takes over the sockets of the previous process. They queue clients until Listen or Release.
func (p *Ports) Inherit(sockets map[string]*os.File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inherited = sockets
}

// Listen returns the inherited socket for an address or path, or else the result of bind.
func (p *Ports) Listen(addr string, bind func() (net.Listener, error)) (net.Listener, error) {
	return p.listen(addr, ServerKeepalive, bind)
}

// ListenTCP returns the inherited socket for an address, or else a new one. Either way its connections get this keepalive.
func (p *Ports) ListenTCP(addr string, keepalive net.KeepAliveConfig) (net.Listener, error) {
	return p.listen(addr, keepalive, func() (net.Listener, error) { return listenTCP(addr, keepalive) })
}

func (p *Ports) listen(addr string, keepalive net.KeepAliveConfig, bind func() (net.Listener, error)) (net.Listener, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ln := p.adopt(addr)
	inherited := ln != nil
	if !inherited {
		var err error
		ln, err = p.Network.ListenWith(addr, bind)
		if errors.Is(err, syscall.EADDRINUSE) && p.releaseSamePort(addr) {
			ln, err = bind()
		}
		if err != nil {
			return nil, err
		}
	}
	p.open = append(p.open, &port{Listener: ln, of: p, addr: addr, inherited: inherited, keepalive: keepalive})
	return p.open[len(p.open)-1], nil
}

// adopt returns nil if there is no usable socket for addr.
func (p *Ports) adopt(addr string) net.Listener {
	f := p.inherited[addr]
	if f == nil {
		return nil
	}
	delete(p.inherited, addr)
	defer f.Close()
	if strings.HasPrefix(addr, "/") {
		if _, err := os.Stat(addr); err != nil {
			return nil
		}
	}
	ln, err := net.FileListener(f)
	if err != nil {
		return nil
	}
	if unix, ok := ln.(*net.UnixListener); ok {
		unix.SetUnlinkOnClose(true)
	}
	return ln
}

// releaseSamePort closes the inherited sockets on the port of addr, whose configured host has changed.
func (p *Ports) releaseSamePort(addr string) (released bool) {
	suffix := addr[max(0, strings.LastIndexByte(addr, ':')):]
	for old, f := range p.inherited {
		if strings.HasSuffix(old, suffix) {
			f.Close()
			delete(p.inherited, old)
			released = true
		}
	}
	return released
}

// Release closes the inherited sockets that Listen has not taken.
func (p *Ports) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.inherited {
		f.Close()
	}
	p.inherited = nil
}

// Bequeath offers each socket to keep, which reports whether the socket will outlive this process.
func (p *Ports) Bequeath(keep func(addr string, socket syscall.Conn) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.open {
		if socket, ok := o.Listener.(syscall.Conn); ok && keep(o.addr, socket) {
			if unix, ok := socket.(*net.UnixListener); ok {
				unix.SetUnlinkOnClose(false)
			}
		}
	}
}

// Close stops accepting, and returns when the last client was accepted.
func (p *Ports) Close() (lastAccept time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.open {
		o.closeAndWait()
	}
	p.open = nil
	if last := p.lastAccept.Load(); last != nil {
		return *last
	}
	return time.Time{}
}
