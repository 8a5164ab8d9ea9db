package listen

import (
	"net"
	"sync"
	"time"

	"murder/internal/network"
)

// pausePoll is how often a pausable listener tests its condition.
const pausePoll = 100 * time.Millisecond

// While returns a TCP listener whose port is closed while wanted returns false. It is for clients that try a server's other
// addresses only if the connection is refused. Accepted connections stay open.
func While(on *network.Network, ln net.Listener, wanted func() bool) net.Listener {
	p := &pausable{network: on, addr: ln.Addr(), wanted: wanted, socket: ln, closed: make(chan struct{})}
	go p.watch()
	return p
}

type pausable struct {
	network   *network.Network
	addr      net.Addr
	wanted    func() bool
	closed    chan struct{}
	closeOnce sync.Once

	mu     sync.Mutex
	socket net.Listener // nil during a pause
}

func (p *pausable) Addr() net.Addr { return p.addr }

func (p *pausable) Close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	p.pause()
	return nil
}

// Accept blocks during a pause. If the port cannot be bound afterwards, the next call tries again.
func (p *pausable) Accept() (net.Conn, error) {
	for {
		socket, err := p.resume()
		if err != nil {
			return nil, err
		}
		if socket == nil {
			p.sleep()
			continue
		}

		conn, err := socket.Accept()
		if err == nil || !p.paused() {
			return conn, err
		}
	}
}

func (p *pausable) watch() {
	for p.sleep() {
		if !p.wanted() {
			p.pause()
		}
	}
}

func (p *pausable) sleep() (open bool) {
	select {
	case <-time.After(pausePoll):
		return true
	case <-p.closed:
		return false
	}
}

func (p *pausable) paused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.socket == nil
}

func (p *pausable) pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.socket != nil {
		p.socket.Close()
		p.socket = nil
	}
}

// resume returns the listening socket, or nil if the pause continues.
func (p *pausable) resume() (_ net.Listener, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.closed:
		return nil, net.ErrClosed
	default:
	}

	if p.socket == nil && p.wanted() {
		addr := p.addr.String()
		p.socket, err = p.network.ListenWith(addr, func() (net.Listener, error) { return TCP(addr) })
	}
	return p.socket, err
}
