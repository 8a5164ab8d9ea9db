package imap

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/imapwire"
	"murder/internal/limit"
	"murder/internal/listen"
	"murder/internal/mbox"
	"murder/internal/socket"
)

// Server is an IMAP frontend. Its methods may be called from any goroutine.
type Server struct {
	cfg      Config
	caps     *capTable
	follow   *follower
	metrics  *metrics
	tlsLog   listen.TLSFailures
	place    placer
	pause    signOnPauses
	spaces   namespaces
	warm     *warmPool
	resuming resumeSlots
	partial  partialCopies
	tenures  tenures
	// mapChange is follow.next, bound once so that lookups do not allocate.
	mapChange func() <-chan struct{}
	// meetings are the visits to backends that logins wait for.
	meetings singleflight.Group
	refresh  backend.Refresh // of caps
	// sights are questions whether a server has a mailbox (see vanish.go).
	sights singleflight.Group
	slots  *listen.Slots
	users  *limit.Users
	ghosts chan mbox.Entry
	// unconfirmed: the last wait for the map came to nothing.
	unconfirmed atomic.Bool
	ctx         context.Context
	stop        context.CancelFunc
	work        sync.WaitGroup // sessions, parked or not, and the server's own goroutines
	lot         lot            // nil: nobody is parked
	hot         time.Duration  // hotFor, or 0 without a lot
	lazyLogin   bool           // for tests: no early login (see earlylogin.go)

	listeners listen.Listeners

	mu       sync.Mutex
	closing  bool
	sessions map[string]*session
}

// New returns a server that listens on nothing yet, and starts to follow the map. Shutdown must be
// called to release it.
func New(cfg Config) (*Server, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, sessions: make(map[string]*session)}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.caps = newCapTable(cfg.Suppress, cfg.Limits.Append)
	s.metrics = newMetrics(cfg.Metrics)
	s.warm = newWarmPool(cfg.WarmFor, cfg.Logger, s.metrics)
	s.follow = newFollower(cfg.Directory, cfg.Namespace, s.warm)
	s.mapChange = s.follow.next
	s.slots = listen.NewSlots(listen.Limits{
		Total: cfg.Limits.Connections, PerAddress: cfg.Limits.PerAddress, Grace: listen.LoginGrace,
	}, cfg.Logger.With("protocol", "imap"))
	s.users = limit.NewUsers(cfg.Limits.PerUser)
	if s.lot = newLot(&s.work); s.lot != nil {
		s.hot = hotFor
	}
	s.ghosts = make(chan mbox.Entry, ghostQueue)
	s.work.Go(func() { s.follow.run(s.ctx) })
	s.work.Go(func() { s.examineGhosts(s.ctx) })
	s.work.Go(func() { s.watchMissing(s.ctx) })
	if cfg.ProbeInterval > 0 {
		s.work.Go(func() { s.probe(s.ctx) })
	}
	return s, nil
}

// KeepWarm changes Config.WarmFor.
func (s *Server) KeepWarm(d time.Duration) { s.warm.keepFor(d) }

// Serve accepts connections from ln until the server is shut down, which returns nil, or ln fails.
// With a TLS configuration sessions start with a handshake (port 993); with nil they start in clear
// and STARTTLS is offered if Config.TLS is set.
func (s *Server) Serve(ln net.Listener, implicit *tls.Config) error {
	refer := referrals{offered: s.cfg.Referrals.At != nil && s.cfg.Referrals.At(ln.Addr())}
	s.slots.ShareFiles(ln)
	return s.listeners.Serve(ln, s.cfg.Logger, func(conn net.Conn) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.closing {
			conn.Close()
			return
		}
		s.work.Go(func() { s.serve(conn, implicit, refer) })
	})
}

// serve is the life of one connection.
func (s *Server) serve(conn net.Conn, implicit *tls.Config, refer referrals) {
	peer, local, proxyTLS, err := s.slots.Named(conn, s.cfg.Proxies)
	if err != nil {
		listen.LogBadHeader(s.cfg.Logger, err)
		conn.Close()
		return
	}
	conn = socket.New(conn)
	ss := s.newSession(conn, peer, local)
	ss.refer, ss.proxyTLS = refer, proxyTLS && s.cfg.ProxiesEndTLS
	if err := s.admit(ss); err != nil {
		ss.log().Info("connection refused", "err", err)
		s.metrics.refused.Inc()
		if implicit == nil {
			ss.sayBye("UNAVAILABLE", "Server is busy: "+err.Error()+"; try again later")
		}
		ss.rest()
		conn.Close()
		return
	}
	if implicit != nil {
		if err := ss.startTLS(implicit); err != nil {
			ss.close()
			return
		}
	}
	ss.run()
}

var errClosing = errors.New("server is shutting down")

// admit counts a session until it is forgotten, unless there are enough.
func (s *Server) admit(ss *session) error {
	slot, err := s.slots.Acquire(ss.peer.Addr(), ss.sever)
	if err != nil {
		return err
	}
	ss.slot = slot

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		ss.slot.Release()
		return errClosing
	}
	s.work.Add(1)
	s.sessions[ss.id] = ss
	s.metrics.sessions.Inc()
	return nil
}

// newReader reads what the client sends.
func (s *session) newReader(src io.Reader) *imapwire.Reader {
	r := imapwire.NewReader(src)
	r.Owner = s
	return r
}

func (s *Server) newSession(nc net.Conn, peer, local netip.AddrPort) *session {
	now := time.Now()
	ss := &session{
		srv: s, cfg: &s.cfg, id: strings.Clone(rand.Text()[:12]), sock: nc, conn: nc, clear: nc, peer: peer, local: local,
		phase: fresh, first: true, since: now, began: now,
	}
	ss.in = ss.newReader(nc)
	ss.out.writer = writer{dst: nc, conn: nc, stall: s.cfg.Limits.Write}
	ss.awaken()
	nc.SetReadDeadline(now.Add(s.cfg.Limits.PreAuth))
	return ss
}

func (s *Server) forget(ss *session) {
	s.mu.Lock()
	delete(s.sessions, ss.id)
	s.mu.Unlock()
	s.metrics.sessions.Dec()
	ss.slot.Release()
	s.work.Done()
}

// slack is how far a deadline may be off, so that not every command has to set it.
func (s *Server) slack() time.Duration {
	if s.hot == 0 {
		return time.Second
	}
	return min(s.hot, time.Second)
}

// Dismiss ends the present sessions, each once it is idle, and continues to accept new ones.
func (s *Server) Dismiss(ctx context.Context) error { return s.dismissAll(ctx, listen.Grace) }

func (s *Server) dismissAll(ctx context.Context, grace time.Duration) error {
	s.mu.Lock()
	list := slices.Collect(maps.Values(s.sessions))
	s.mu.Unlock()
	present := func(ss *session) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.sessions[ss.id] != nil
	}
	return listen.Dismiss(ctx, grace, list, present, (*session).dismiss)
}

// dismiss asks the session to leave after its command.
func (s *session) dismiss() {
	if s.wish() == nil {
		s.endAs(farewell{code: "UNAVAILABLE", text: "Server is shutting down, reconnect", patient: true})
	}
}

// Shutdown stops accepting, tells idle sessions to leave, lets busy ones finish their command, and cuts the rest when
// ctx ends. It returns soon after that, even if one of them does not come to an end.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	s.listeners.Close()
	s.mu.Unlock()
	s.warm.close()
	_ = s.dismissAll(ctx, 0) // what is left is cut below
	s.stop()
	s.mu.Lock()
	for _, ss := range s.sessions {
		ss.sever()
	}
	s.mu.Unlock()
	if s.lot != nil {
		s.lot.close() // nobody is in it any more
	}
	ended := make(chan struct{})
	go func() { s.work.Wait(); close(ended) }()
	select {
	case <-ended:
		return ctx.Err()
	case <-ctx.Done():
	}
	select { // those cut off just now need a moment
	case <-ended:
	case <-time.After(byeStall):
		s.cfg.Logger.Warn("sessions are still open after the shutdown timeout", "sessions", s.count())
	}
	return ctx.Err()
}

func (s *Server) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sessions)
}

// SessionInfo describes one session for operators.
type SessionInfo struct {
	ID       string
	User     string // "" before login
	By       string // who logged in, if they act for User
	Peer     string
	TLS      bool
	Admin    bool // User was an administrator at the login
	Since    time.Time
	Active   time.Time // last command
	Command  string    // verb being executed, "" when idle
	Mailbox  string    // selected, as the client named it
	Backend  string    // of the selected mailbox
	Detached bool      // from that backend, and waiting to resume
	Backends []string  // all open connections
	In, Out  int64     // octets from the client, up to the last command, and to it

	Credential auth.Credential
}

// Sessions lists the sessions of this server, oldest first.
func (s *Server) Sessions() []SessionInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]SessionInfo, 0, len(s.sessions))
	for _, ss := range s.sessions {
		list = append(list, ss.info())
	}
	slices.SortFunc(list, func(a, b SessionInfo) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// SessionCount returns the number of sessions.
func (s *Server) SessionCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sessions)
}

func (s *session) info() SessionInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := SessionInfo{ID: s.id, User: string(s.user), By: s.by, Admin: s.admin, Peer: s.peer.String(), TLS: s.secure(), Since: s.since, Active: s.began,
		Command: s.command, Mailbox: s.sel.ext, In: s.came, Out: s.out.total.Load(), Credential: s.credential}
	if s.sel.at != nil {
		i.Backend, i.Detached = string(s.sel.at.server), s.sel.detached
	}
	for _, c := range s.conns {
		i.Backends = append(i.Backends, string(c.server))
	}
	slices.Sort(i.Backends)
	return i
}

// kickGrace is how long a session that is kicked may take to the end of its command.
const kickGrace = 10 * time.Second

// Kick ends a session with BYE at the next line boundary, and without a word if that does not come soon;
// false means there is no such session.
func (s *Server) Kick(id, reason string) bool {
	s.mu.Lock()
	ss := s.sessions[id]
	s.mu.Unlock()
	if ss == nil {
		return false
	}
	ss.end("UNAVAILABLE", cmp.Or(reason, "Disconnected by the administrator"))
	time.AfterFunc(kickGrace, func() {
		s.mu.Lock()
		still := s.sessions[id] == ss
		s.mu.Unlock()
		if still {
			ss.breakOff("disconnected by an administrator during a command")
		}
	})
	return true
}
