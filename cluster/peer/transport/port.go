package transport

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"murder/cluster/peer/identity"
	"murder/internal/listen"
	"murder/internal/network"
)

const handshakeTimeout = 3 * time.Second

// Port is the one TCP port between nodes. ALPN tells its protocols apart.
type Port struct {
	Ln        net.Listener
	Advertise string
	Instance  string // random: tells this process from a copy of the same node
	log       *slog.Logger
	network   *network.Network

	Opened  time.Time
	Foreign atomic.Pointer[Contact] // the latest; nil if there was none

	Keys  atomic.Pointer[identity.Keys] // nil until the node is a member
	Epoch atomic.Uint64
	// RecoveredAt is set before the port serves, by the node that the epoch has begun with.
	RecoveredAt uint64
	Boot        *tls.Config // for nodes without certificates that bootstrap; nil if that is not wanted
	// Admit may refuse a member by the registry; the error is a sentence for its operator. Raft connections
	// are exempt: this node's registry may be behind, and the leader that would bring it up to date may be
	// new to it. Keys.Verify checks the pinned key on all connections.
	Admit func(m identity.Member) error
	// Meet is told the epoch of a member that opens a raft connection.
	Meet func(epoch uint64, node string)
	// MeetLearner is told the epoch in the greeting of a frontend or agent, and Meet that of a coordinator.
	MeetLearner func(epoch uint64, node string)
	// Find returns where a node is heard, "" if it is not: it may have come back elsewhere than the map says.
	Find func(node string) string
	// Tunnels is nil if all connections must be direct.
	Tunnels Tunnels
	// Accept is called, each time on a goroutine of its own, for what is not raft. For a refused peer
	// the reason is set, for Refuse.
	Accept func(ctx context.Context, conn *tls.Conn, m identity.Member, refused error)
	// AcceptStream is given each stream that an agent opens, and must close it. It is nil on a node without a relay.
	AcceptStream atomic.Pointer[func(net.Conn)]

	mu    sync.Mutex
	conns map[*tls.Conn]string // accepted ones, and with their target's ID those that raft has dialled

	listeners listen.Listeners
	raftConns chan net.Conn
	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup
}

// Listen opens the port at an address; advertise is where others reach it, "" for the same.
func Listen(addr, advertise string, log *slog.Logger, on *network.Network) (*Port, error) {
	ln, err := on.Listen(addr)
	if err != nil {
		return nil, fmt.Errorf("opening the cluster port: %w", err)
	}
	adv, err := Advertised(advertise, ln.Addr().String())
	if err != nil {
		ln.Close()
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Port{
		Ln: ln, Advertise: adv, Instance: rand.Text(), log: log, network: on, Opened: time.Now(),
		conns: make(map[*tls.Conn]string), raftConns: make(chan net.Conn), ctx: ctx, cancel: cancel,
	}, nil
}

// Start accepts connections. Before keys are set every handshake fails.
func (p *Port) Start() {
	p.wg.Go(p.acceptLoop)
}

func (p *Port) Close() {
	p.cancel()
	p.listeners.Close()
	p.Ln.Close() // also if it was never started
	p.Sever()
	p.wg.Wait()
}

// handshake returns the connection and who the peer is; refused says why it is not welcome.
func (p *Port) handshake(raw net.Conn) (conn *tls.Conn, m identity.Member, refused, err error) {
	k := p.Keys.Load()
	var offered []string
	conn = tls.Server(raw, &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			offered = h.SupportedProtos
			switch {
			case p.Boot != nil && len(h.SupportedProtos) == 1 && h.SupportedProtos[0] == identity.ProtocolBoot:
				return p.Boot, nil
			case k == nil:
				return nil, errors.New("this node is not a member of a cluster yet")
			}
			return k.ServerConfig(h, p.Epoch.Load()), nil
		},
	})
	ctx, cancel := context.WithTimeout(p.ctx, handshakeTimeout)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		p.noteFailedHandshake(raw.RemoteAddr(), offered)
		return nil, m, nil, err
	}
	state := conn.ConnectionState()
	epoch, isRaft := identity.RaftEpoch(state.NegotiatedProtocol)
	switch {
	case state.NegotiatedProtocol == identity.ProtocolJoin, state.NegotiatedProtocol == identity.ProtocolBoot,
		state.NegotiatedProtocol == identity.ProtocolRemoval:
		return conn, m, nil, nil
	case isRaft, state.NegotiatedProtocol == identity.ProtocolRPC, state.NegotiatedProtocol == identity.ProtocolTunnel,
		state.NegotiatedProtocol == identity.ProtocolReplication:
	default:
		return nil, m, nil, errors.New("peer uses no protocol that this port serves")
	}
	m, refused = k.Verify(state.PeerCertificates)
	if refused == nil && isRaft && m.Role != identity.Coordinator {
		// Only leaders open raft connections, and only coordinators lead.
		refused = fmt.Errorf("node %s has the role %s and may not take part in elections", m.Node, m.Role)
	}
	if refused == nil && p.Admit != nil && !isRaft {
		refused = p.Admit(m)
	}
	if refused == nil && isRaft {
		p.Meet(epoch, m.Node)
	}
	return conn, m, refused, nil
}

func (p *Port) dispatch(ctx context.Context, conn *tls.Conn, m identity.Member, refused error) {
	if refused != nil {
		p.log.Warn("cluster port: peer refused", "peer", conn.RemoteAddr().String(), "node", m.Node, "err", refused)
	}
	if _, isRaft := identity.RaftEpoch(conn.ConnectionState().NegotiatedProtocol); isRaft {
		if refused != nil {
			conn.Close()
			return
		}
		select {
		case p.raftConns <- p.track(conn, ""):
		case <-p.ctx.Done():
			conn.Close()
		}
		return
	}
	defer p.track(conn, "").Close()
	p.Accept(ctx, conn, m, refused)
}

// trackedConn ends with the port: the raft library leaves its idle connections open when it stops.
type trackedConn struct {
	*tls.Conn
	port *Port
}

func (p *Port) track(conn *tls.Conn, target string) *trackedConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[conn] = target
	if p.ctx.Err() != nil {
		conn.NetConn().Close()
	}
	return &trackedConn{conn, p}
}

func (c *trackedConn) Close() error {
	c.port.mu.Lock()
	delete(c.port.conns, c.Conn)
	c.port.mu.Unlock()
	return c.Conn.Close()
}

// Sever breaks all connections.
func (p *Port) Sever() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.NetConn().Close()
	}
}

// dial connects to another node as a member of the cluster; node is the id that must answer, "" for any.
func (p *Port) dial(ctx context.Context, addr, alpn, node string) (*tls.Conn, error) {
	k := p.Keys.Load()
	if k == nil {
		return nil, errors.New("this node is not a member of a cluster yet")
	}
	c := k.ClientConfig(alpn, node)
	if node != "" && p.Find != nil {
		if heard := p.Find(node); heard != "" && heard != addr {
			return p.dialBoth(ctx, addr, heard, c)
		}
	}
	return p.dialNode(ctx, node, addr, c)
}

// headStart is how long dialBoth waits for the registered address after the other one has answered.
const headStart = 500 * time.Millisecond

// dialBoth connects to a node at its registered address or where gossip has heard it. Either may be old. If both answer,
// the registered one wins: the other may be a copy of the node.
func (p *Port) dialBoth(ctx context.Context, addr, heard string, c *tls.Config) (*tls.Conn, error) {
	type result struct {
		conn *tls.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	there := make(chan result, 1)
	go func() {
		conn, err := p.DialTLS(ctx, heard, c)
		there <- result{conn, err}
		if err == nil {
			select {
			case <-time.After(headStart):
				cancel()
			case <-ctx.Done():
			}
		}
	}()
	conn, err := p.DialTLS(ctx, addr, c)
	if err == nil {
		cancel()
	}
	r := <-there
	switch {
	case err == nil && r.err == nil:
		r.conn.Close()
	case r.err == nil:
		return r.conn, nil
	}
	return conn, err
}

func (p *Port) DialTLS(ctx context.Context, addr string, c *tls.Config) (*tls.Conn, error) {
	return p.dialNode(ctx, "", addr, c)
}

// dialNode can use a tunnel, unless node is "".
func (p *Port) dialNode(ctx context.Context, node, addr string, c *tls.Config) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := p.connect(ctx, node, addr)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", addr, err)
	}
	steady := newProgress(raw)
	conn := tls.Client(steady, c)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("connecting to %s: %w", addr, err)
	}
	steady.trust()
	return conn, nil
}

func (p *Port) dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return p.network.Dial(ctx, net.Dialer{}, addr)
}

// advertisedAddr is a host and port that need not be resolved.
type advertisedAddr string

func (advertisedAddr) Network() string  { return "tcp" }
func (a advertisedAddr) String() string { return string(a) }

// Advertised returns the address that other nodes shall dial, given what is configured and what the port is bound to.
func Advertised(addr, bound string) (string, error) {
	if addr == "" {
		addr = bound
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", fmt.Errorf("advertised cluster address %q: %w", addr, err)
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		return "", fmt.Errorf("advertised cluster address %q cannot be dialled by other nodes: set it to a host name or address of this machine", addr)
	}
	if port == "0" {
		_, port, _ = net.SplitHostPort(bound)
	}
	return net.JoinHostPort(host, port), nil
}

const refusalLimit = 100 * time.Millisecond

// Refuses reports whether a machine answers and nobody listens at the port.
func (p *Port) Refuses(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, refusalLimit)
	defer cancel()
	conn, err := p.dialTCP(ctx, addr)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// DialLimit is how long a node may take that is asked whether it lives.
const DialLimit = 2 * time.Second

// Answers reports whether a member is alive: it takes a connection and proves who it is.
func (p *Port) Answers(ctx context.Context, node, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, DialLimit)
	defer cancel()
	conn, err := p.dial(ctx, addr, identity.ProtocolRPC, node)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// Reaches returns why no connection to an address can be made, nil if one can.
func (p *Port) Reaches(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, DialLimit)
	defer cancel()
	conn, err := p.dialTCP(ctx, addr)
	if err != nil {
		return err
	}
	return conn.Close()
}
