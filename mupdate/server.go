package mupdate

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"log/slog"
	"maps"
	"net"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/listen"
)

// Server serves MUPDATE on any number of listeners. Its methods may be called concurrently.
type Server struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics
	tlsLog  listen.TLSFailures

	nonce   string // drawn at start, part of every session id
	counter atomic.Uint64
	closing atomic.Bool
	ctx     context.Context // ends when sessions must give up
	cancel  context.CancelFunc
	wg      sync.WaitGroup // sessions
	streams atomic.Int64
	ends    ends
	outage  outage
	guard   shrinkGuard
	signs   signOns
	logins  logins

	listeners listen.Listeners
	slots     *listen.Slots

	mu     sync.Mutex
	conns  map[*conn]struct{}
	settle time.Duration // for which who may write must be silent before Shutdown ends his session
}

// New returns a server that is not serving yet. It panics without a Directory or without Auth.
func New(cfg Config) *Server {
	if cfg.Directory == nil || cfg.Auth == nil {
		panic("mupdate: Config needs Directory and Auth")
	}
	cfg.setDefaults()
	var nonce [6]byte
	rand.Read(nonce[:])
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{
		cfg:     cfg,
		log:     cfg.Logger,
		metrics: newMetrics(cfg.Metrics),
		nonce:   hex.EncodeToString(nonce[:]),
		ctx:     ctx,
		cancel:  cancel,
		conns:   make(map[*conn]struct{}),
		settle:  2 * time.Second,
	}
	s.slots = listen.NewSlots(listen.Limits{
		Total: cfg.MaxConnections, Grace: listen.LoginGrace,
	}, s.log.With("protocol", "mupdate"))
	s.guard.open(cfg.GuardFile, s.log)
	return s
}

// Serve accepts connections until Shutdown, when it returns nil, or a fatal error of the listener,
// which it closes.
func (s *Server) Serve(ln net.Listener) error { return s.ServeTLS(ln, nil) }

// ServeTLS is Serve with implicit TLS, unless implicit is nil.
func (s *Server) ServeTLS(ln net.Listener, implicit *tls.Config) error {
	s.slots.ShareFiles(ln)
	return s.listeners.Serve(ln, s.log, func(sock net.Conn) { go s.admit(sock, implicit) })
}

// admit runs the session of a new connection, if the limit allows.
func (s *Server) admit(sock net.Conn, implicit *tls.Config) {
	defer sock.Close()
	peer, local, _, err := s.slots.Named(sock, s.cfg.Proxies)
	if err != nil {
		listen.LogBadHeader(s.log, err)
		return
	}
	nc := sock
	if implicit != nil {
		nc = tls.Server(sock, implicit)
	}
	c := newConn(s, nc)
	c.identify(peer, local)

	c.slot, err = s.slots.Acquire(peer.Addr(), func() { s.evict(c, sock) })
	if err != nil {
		s.metrics.connections.WithLabelValues("refused").Inc()
		if _, encrypted := nc.(*tls.Conn); !encrypted {
			nc.SetDeadline(time.Now().Add(byeLimit))
			_, _ = nc.Write([]byte("* BYE \"Server Unable\"\r\n")) // the connection is closed either way
		}
		return
	}

	s.mu.Lock()
	if s.closing.Load() {
		s.mu.Unlock()
		c.slot.Release()
		return
	}
	s.conns[c] = struct{}{}
	s.wg.Add(1)
	s.mu.Unlock()

	s.metrics.connections.WithLabelValues("accepted").Inc()
	s.metrics.open.Inc()
	s.run(c)
}

// byeLimit is how long a connection without a slot stays open for its BYE.
const byeLimit = 250 * time.Millisecond

func (s *Server) evict(c *conn, sock net.Conn) {
	s.metrics.connections.WithLabelValues("evicted").Inc()
	c.evicted.Store(true)
	c.interrupt()
	time.AfterFunc(byeLimit, func() { sock.Close() })
}

// run is the life of one connection. A panic ends this one only.
func (s *Server) run(c *conn) {
	defer s.wg.Done()
	defer func() {
		if r := recover(); r != nil {
			s.log.Error("panic in a session", "conn", c.session.ID, "err", r, "stack", string(debug.Stack()))
			c.base.Close()
			if c.stream != nil {
				c.stream.stop()
				<-c.stream.done
			}
		}
		c.slot.Release()
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
		s.metrics.open.Dec()
		c.endSession()
	}()
	c.serve()
	if c.greeted && !c.loggedIn && c.failures == 0 && !c.evicted.Load() && !c.leaving.Load() {
		s.signs.failed(c, leftAtGreeting)
	}
}

func (s *Server) sessionID() string {
	return s.cfg.NodeID + "-" + s.nonce + "-" + strconv.FormatUint(s.counter.Add(1), 36)
}

// Dismiss ends the present sessions as Shutdown does, but continues to accept new ones.
func (s *Server) Dismiss(ctx context.Context) error {
	s.mu.Lock()
	present := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	return listen.Dismiss(ctx, listen.Grace, present, s.holds, (*conn).leave)
}

func (s *Server) holds(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.conns[c]
	return ok
}

// Shutdown closes the listeners, lets every session finish the commands it has received, and a backend the change that
// it is about, says BYE and waits. When ctx ends first, what is left is cut off and ctx's error returned.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.closing.Store(true)
	s.listeners.Close()
	for c := range s.conns {
		c.leave()
	}
	s.mu.Unlock()
	done := make(chan struct{})
	go func() { s.wg.Wait(); close(done) }()
	defer func() { s.cancel(); s.ends.wg.Wait(); s.outage.wg.Wait() }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	for c := range s.conns {
		c.base.Close()
	}
	s.mu.Unlock()
	s.cancel() // last, or a canceled write could be refused with "no quorum"
	<-done
	return ctx.Err()
}

// Connections returns the number of open connections.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// AllowShrink lets the next dump through although it holds less than half of what the one before
// held. An operator confirms with it that the records are really gone.
func (s *Server) AllowShrink() { s.guard.set(0) }
