package simnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"murder/internal/network"
)

// Process owns sockets on a host.
type Process struct {
	net     *Network
	host    *host
	dead    bool
	resumed chan struct{} // nil unless it is paused
}

// Start returns a new process on a host.
func (n *Network) Start(host string) *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return &Process{net: n, host: n.hosts[host]}
}

// Network returns the process's view of the network.
func (p *Process) Network() *network.Network {
	return &network.Network{DialFunc: p.Dial, ListenFunc: p.Listen, LookupFunc: p.Lookup}
}

// Kill closes all sockets, and makes every later call fail. The caller ends the goroutines.
func (p *Process) Kill() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.dead = true
	p.resume()

	for _, l := range p.host.listeners {
		if l.owner == p {
			l.close()
		}
	}
	for c := range p.net.conns {
		if c.owner == p {
			c.close()
		}
	}
}

// Pause blocks every call until Resume. The host still accepts connections and data. Unlike SIGSTOP, it stops no timer: others
// see a paused process, but the process can notice the silence before it is resumed.
func (p *Process) Pause() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if p.resumed == nil && !p.dead {
		p.resumed = make(chan struct{})
	}
}

// Resume ends Pause.
func (p *Process) Resume() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.resume()
}

func (p *Process) resume() {
	if p.resumed != nil {
		close(p.resumed)
		p.resumed = nil
	}
}

// enter locks the network once the process runs.
func (p *Process) enter() {
	p.net.mu.Lock()
	for p.resumed != nil {
		resumed := p.resumed
		p.net.mu.Unlock()
		<-resumed
		p.net.mu.Lock()
	}
}

// Lookup resolves a name or an address.
func (p *Process) Lookup(_ context.Context, name string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{addr}, nil
	}

	p.enter()
	defer p.net.mu.Unlock()
	if addrs := p.net.names[name]; addrs != nil {
		return addrs, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// endpoint is a TCP address, or the path of a socket.
type endpoint struct {
	addr netip.AddrPort
	path string
}

func (p *Process) parse(ctx context.Context, address string) (endpoint, error) {
	if strings.HasPrefix(address, "/") {
		return endpoint{netip.AddrPortFrom(localhost, 0), address}, nil
	}

	name, digits, err := net.SplitHostPort(address)
	if err != nil {
		return endpoint{}, err
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return endpoint{}, err
	}
	addrs, err := p.Lookup(ctx, name)
	if err != nil {
		return endpoint{}, err
	}
	return endpoint{addr: netip.AddrPortFrom(addrs[0], uint16(port))}, nil
}

func (e endpoint) netAddr() net.Addr {
	if e.path != "" {
		return &net.UnixAddr{Name: e.path, Net: "unix"}
	}
	return net.TCPAddrFromAddrPort(e.addr)
}

func (e endpoint) key() string { return e.netAddr().String() }

func (e endpoint) failure(op string, err error) error {
	if errno, ok := err.(syscall.Errno); ok { //nolint:errorlint // only a bare number needs the wrapper
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: e.netAddr().Network(), Addr: e.netAddr(), Err: err}
}

// Dial connects to the first address of a name.
func (p *Process) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := p.parse(ctx, address)
	if err != nil {
		return nil, err
	}

	end := time.Now().Add(connectLimit)
	for wait := 2 * minLatency; time.Now().Before(end); wait = synInterval {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, to.failure("dial", ctx.Err())
		}
		conn, err := p.connect(to)
		if err != nil {
			return nil, to.failure("dial", err)
		}
		if conn != nil {
			return conn, nil
		}
	}
	return nil, to.failure("dial", syscall.ETIMEDOUT)
}

// connect returns nothing if the handshake gets no response.
func (p *Process) connect(to endpoint) (*Conn, error) {
	p.enter()
	defer p.net.mu.Unlock()
	n, target := p.net, p.net.hostAt(to.addr.Addr(), p.host)
	switch {
	case p.dead:
		return nil, syscall.ENETDOWN
	case target == nil || !n.passes(p.host, target) || !n.passes(target, p.host):
		return nil, nil
	}
	l := target.listeners[to.key()]
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}

	source := p.host.addr
	if to.addr.Addr() == localhost {
		source = localhost
	}
	p.host.lastPort = max(p.host.lastPort+1, 32768)
	from := endpoint{netip.AddrPortFrom(source, p.host.lastPort), to.path}
	client, server := newConn(p, from, to), newConn(l.owner, to, from)
	client.peer, server.peer = server, client
	if target != p.host {
		client.lastArrival = time.Now().Add(target.greetingDelay)
	}

	l.queue = append(l.queue, server)
	l.changed.fire()
	return client, nil
}

// signal wakes all goroutines that wait for a change. The zero value is ready.
type signal struct{ ch chan struct{} }

func (s *signal) fire() {
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// await unlocks the network until the signal fires, or until a time unless that is zero.
func (p *Process) await(s *signal, until time.Time) {
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	fired := s.ch
	p.net.mu.Unlock()
	defer p.enter()

	if until.IsZero() {
		<-fired
		return
	}
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-fired:
	case <-timer.C:
	}
}

type listener struct {
	owner   *Process
	at      endpoint
	queue   []*Conn
	closed  bool
	changed signal
}

// Listen listens on one address of the host.
func (p *Process) Listen(address string) (net.Listener, error) {
	at, err := p.parse(context.Background(), address)
	if err != nil {
		return nil, err
	}

	p.enter()
	defer p.net.mu.Unlock()
	switch {
	case p.dead:
		return nil, at.failure("listen", syscall.ENETDOWN)
	case p.host.listeners[at.key()] != nil:
		return nil, at.failure("listen", syscall.EADDRINUSE)
	}
	l := &listener{owner: p, at: at}
	p.host.listeners[at.key()] = l
	return l, nil
}

func (l *listener) Addr() net.Addr { return l.at.netAddr() }

func (l *listener) Accept() (net.Conn, error) {
	l.owner.enter()
	defer l.owner.net.mu.Unlock()
	for len(l.queue) == 0 && !l.closed {
		l.owner.await(&l.changed, time.Time{})
	}
	if l.closed {
		return nil, l.at.failure("accept", net.ErrClosed)
	}

	conn := l.queue[0]
	l.queue = l.queue[1:]
	return conn, nil
}

func (l *listener) Close() error {
	l.owner.enter()
	defer l.owner.net.mu.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.owner.host.listeners, l.at.key())
	for _, c := range l.queue {
		c.abortive = true
		c.close()
	}
	l.changed.fire()
}
