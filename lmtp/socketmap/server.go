package socketmap

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/backend"
	"murder/internal/listen"
	"murder/internal/mbox"
	"murder/internal/obs"
	"murder/internal/recent"
	"murder/lmtp"
)

const (
	requestLimit = 30 * time.Second // from its first octet to its last
	writeLimit   = 30 * time.Second
	gather       = 16 << 10 // octets of replies to pipelined requests in one write
)

// Backends says where servers take mail. *backend.Set satisfies it.
type Backends interface {
	Settings(server mbox.Server) backend.Settings
}

// Config says how a Server works.
type Config struct {
	Resolver *lmtp.Resolver // required
	Domains  *Domains       // nil for no list
	Allowed  []netip.Prefix // TCP clients that may connect; empty allows all
	// Accounts says which clients on this host may look up folders; nil for all.
	Accounts *listen.Accounts
	// Namespace is the resolver's. Without Domains, it decides which addresses are routed.
	Namespace mbox.Namespace
	// Backends gives host and LMTP port of servers; nil means the server's own name and port 2003.
	Backends Backends
	// ProxyTransport is the value of the map transport-proxy, such as lmtp:unix:/run/murder/lmtp.sock;
	// "" leaves that map out.
	ProxyTransport string
	// OwnTransport replaces an empty ProxyTransport where the transport map must name a frontend.
	OwnTransport string
	// Synchronous reports whether mail for a server must pass a frontend, which waits for its replica; nil for never.
	Synchronous func(mbox.Server) bool
	// CheckSender is as auth.Mechanisms.CheckSender; nil leaves out the map sasl-access.
	CheckSender func(ctx context.Context, user string) error
	// DeferUnknown answers temporarily for recipients that are not there, for the time of a migration, as
	// lmtp.Config has it: an MTA that asks here first would bounce what LMTP defers.
	DeferUnknown bool
	// Connections at a time; 0 means 1000. They stay open while nothing is asked. When there are more, the busiest
	// address loses the one that has been idle longest.
	//
	// Postfix: it keeps connections of tcp_table for ever, and waits a second with mail at hand when it finds one closed.
	Connections int
	Recent      *recent.Log           // records refusals; nil for none
	Logger      *slog.Logger          // nil discards
	Metrics     prometheus.Registerer // nil for none
}

// Server answers look-ups. Its methods may be called from any goroutine.
type Server struct {
	cfg     Config
	gate    listen.Gate[*conn]
	lookups *prometheus.CounterVec
	ctx     context.Context
	stop    context.CancelFunc

	refusalLogged atomic.Int64 // Unix time in minutes
}

// New returns a server that listens on nothing yet. Shutdown must be called to release it.
func New(cfg Config) (*Server, error) {
	if cfg.Resolver == nil {
		return nil, errors.New("socketmap: no resolver")
	}
	if cfg.Domains == nil {
		cfg.Domains = new(Domains)
	}
	if cfg.Connections == 0 {
		cfg.Connections = 1000
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{
		cfg: cfg,
		lookups: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_lookups_total",
			Help: "Lookups by MTAs, by protocol (socketmap, tcp_table) and result (ok, notfound, temp, bad).",
		}, []string{"protocol", "result"}),
	}
	// There is no login, so no connection is protected.
	s.gate.Limit = listen.NewSlots(listen.Limits{Total: cfg.Connections}, cfg.Logger.With("protocol", "socketmap"))
	s.gate.Log = cfg.Logger
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.lookups = obs.Register(cfg.Metrics, s.lookups)
	return s, nil
}

func (s *Server) count(protocol string, a answer) {
	s.lookups.WithLabelValues(protocol, [...]string{"ok", "notfound", "temp", "bad"}[a.kind]).Inc()
}

// Serve answers socketmap requests until the server is shut down, which returns nil, or ln fails. It
// closes ln.
func (s *Server) Serve(ln net.Listener) error {
	return s.serve(ln, s.socketmap)
}

// ServeTable answers tcp_table requests from one of the maps, as Serve does.
func (s *Server) ServeTable(ln net.Listener, table string) error {
	return s.serve(ln, func(ctx context.Context, c *conn) error { return s.table(ctx, c, table) })
}

// conn is one client.
type conn struct {
	net.Conn
	in  *bufio.Reader
	out []byte
	buf []byte

	slot *listen.Slot
}

// Drain implements listen.Session. MTAs connect again elsewhere.
func (c *conn) Drain() { c.Close() }

// Cut implements listen.Session.
func (c *conn) Cut() { c.Close() }

// allows reports whether a client may connect. A Unix socket has its own permissions.
func (s *Server) allows(peer net.Addr) bool {
	_, unix := peer.(*net.UnixAddr)
	return unix || len(s.cfg.Allowed) == 0 || listen.Trusts(s.cfg.Allowed, listen.AddrPort(peer).Addr())
}

// logRefusal logs one line per minute at most, so that refused clients cannot fill the log.
func (s *Server) logRefusal(peer net.Addr) {
	if minute := time.Now().Unix() / 60; s.refusalLogged.Swap(minute) != minute {
		s.cfg.Logger.Warn("lookup connection refused", "peer", peer.String(),
			"hint", "if this is your MTA, add it to socketmap.allowed_networks and restart murderd")
	}
}

func (s *Server) serve(ln net.Listener, request func(context.Context, *conn) error) error {
	return s.gate.Serve(ln, func(nc net.Conn) {
		defer nc.Close()
		if !s.allows(nc.RemoteAddr()) {
			// Postfix treats a closed connection as a temporary failure (dict_sockmap.c), so a wrong list bounces no mail.
			s.logRefusal(nc.RemoteAddr())
			return
		}

		c := &conn{Conn: nc, in: bufio.NewReaderSize(nc, maxTableLine)}
		slot, leave, err := s.gate.Enter(listen.AddrPort(nc.RemoteAddr()).Addr(), c, c.Cut)
		if err != nil {
			s.cfg.Logger.Warn("lookup connection refused", "peer", nc.RemoteAddr().String(), "err", err)
			return
		}
		defer leave()
		c.slot = slot
		defer func() {
			if p := recover(); p != nil {
				s.cfg.Logger.Error("look-up panicked", "panic", p, "stack", string(debug.Stack()))
			}
		}()
		err = s.run(c, request)
		if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) {
			s.cfg.Logger.Debug("lookup connection closed", "peer", nc.RemoteAddr().String(), "err", err)
		}
	})
}

// askFor is ask for a client, which may learn only of recipients unless it is trusted.
func (s *Server) askFor(ctx context.Context, c *conn, table, key string) answer {
	peer, local := listen.AddrPort(c.RemoteAddr()), listen.AddrPort(c.LocalAddr())
	if table == "mailbox-strict" && !s.cfg.Accounts.Identify(peer, local).Allow("the map mailbox-strict, so its mail is deferred") {
		return answer{temporary, "this map needs a local account in node.trusted_accounts"}
	}
	return s.ask(ctx, table, key)
}

// run answers requests in order. Replies to requests that came together leave together.
func (s *Server) run(c *conn, request func(context.Context, *conn) error) error {
	for {
		if c.in.Buffered() == 0 || len(c.out) >= gather {
			if err := c.flush(); err != nil {
				return err
			}
		}
		if c.in.Buffered() == 0 {
			c.SetReadDeadline(time.Time{})
			if _, err := c.in.Peek(1); err != nil {
				return err
			}
			c.slot.Reset()
			c.SetReadDeadline(time.Now().Add(requestLimit))
		}
		if err := request(s.ctx, c); err != nil {
			c.flush()
			return err
		}
	}
}

func (c *conn) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	c.SetWriteDeadline(time.Now().Add(writeLimit))
	_, err := c.Write(c.out)
	c.out = c.out[:0]
	return err
}

// Shutdown stops accepting and closes the connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	return s.gate.Shutdown(ctx)
}
