// Package relay passes Cyrus's replication from a backend to its replica, while the registry says that this backend is the
// active one. A backend that replicates through it cannot reach its successor after a failover, whatever runs there.
//
// A backend logs in with its own MUPDATE identity. The coordinator logs in to the replica's sync_server as the administrator,
// and then copies bytes (session.go). It does so only under a lease (lease.go), and cuts off a replica that hangs (silence.go).
// It holds a backend that it cannot serve (hold.go), and delays one whose changes fail (stuck.go). On an agent, the service
// only chooses a coordinator (forward.go). Synchronous replication waits for its barriers, which go through the
// backend's feeder (feeder.go), or else through its sync log (barrier.go).
// It adds hard links (links.go) and tests of the disk space (space.go) to uploads.
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/listen"
	"murder/internal/mbox"
)

const (
	loginLimit = 20 * time.Second
	// logEvery spaces out the log lines about one backend.
	logEvery = time.Minute
)

// Target returns the replica to which a backend may replicate. The relay also refuses a restored backend (counter.go).
func Target(v *fsm.View, backend mbox.Server) (replica mbox.Server, ok bool) {
	pair := v.Pair(backend)
	if pair.State != fsm.PairActive {
		return "", false
	}
	return pair.Partner, true
}

// Config connects the service to its process. Its functions follow reloads.
type Config struct {
	Backends *backends.Registry
	// Backend returns the one backend that a MUPDATE identity stands for.
	Backend func(authname string) (mbox.Server, bool)
	// Port returns the port of a backend's sync_server.
	Port func(mbox.Server) int
	// Timeout returns how long a replica that still accepts logins may take for one command.
	Timeout func() time.Duration
	// Doubt records that a synchronous backend's replica may lack mail.
	Doubt func(ctx context.Context, backend mbox.Server, cause string) error
	// CloseBlocking closes the clients' sessions that may hold a lock on some owners' mailboxes.
	CloseBlocking func(ctx context.Context, backend mbox.Server, owners []mbox.UserID)
}

// Service is one node's relay.
type Service struct {
	host    *service.Host
	cfg     Config
	admin   backends.Admin
	metrics metrics
	lease   lease
	markers markerLog
	routing routing
	links   linkCache
	clients clientCache
	serving atomic.Bool // a Server is open, and needs the lease

	mu        sync.Mutex
	sessions  map[*session]struct{}         // those that have logged in
	silent    map[mbox.Server]*silence      // replicas that are being probed
	loginTime map[mbox.Server]time.Duration // of the last login at each replica
	history   map[mbox.Server]*history
}

// history is what this relay has seen of one backend.
type history struct {
	login    time.Time // the last one
	agent    string    // through which it came
	refusal  refusal   // the last one, until it is served
	degraded time.Time // when its replica was last unavailable
	logged   time.Time // when a refusal was last logged
	failures map[csync.Role]*failures
	quotas   refusedQuotas

	refused     []mbox.Name // the latest mailboxes that its replica has refused
	lastRefused time.Time
	released    mbox.Name // see claimRelease
	lastRelease time.Time
	leftovers   []leftover

	removingHollow sync.Mutex
	placing        sync.RWMutex // see withPlacement

	sharedRetries sharedRetries

	space space // while it is a replica

	barriers     *barriers
	barrierRelay string // the coordinator that passed this node's last barrier
}

type refusal struct {
	badLogin bool
	text     string
	at       time.Time
}

// historyOf needs s.mu.
func (s *Service) historyOf(backend mbox.Server) *history {
	if s.history[backend] == nil {
		s.history[backend] = &history{failures: map[csync.Role]*failures{}}
	}
	return s.history[backend]
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin, s.metrics = h, cfg, cfg.Backends.Admin(backends.ReachInService), newMetrics()
	s.sessions, s.silent = map[*session]struct{}{}, map[mbox.Server]*silence{}
	s.loginTime, s.history, s.routing.routes = map[mbox.Server]time.Duration{}, map[mbox.Server]*history{}, map[relayAddress]*route{}
	findings := func() []admin.Finding {
		return slices.Concat(s.stuckFindings(), s.quotaFindings(), s.routing.findings(h.ID))
	}
	h.Register(service.Service{Name: "replication", Run: s.run, Metrics: s.metrics, Findings: findings, Calls: []service.Call{
		callStop.Handle(s.confirmStop),
		callExpired.Handle(s.listExpired),
		callObserve.Handle(s.observe),
		callCaching.Handle(s.listCaching),
		callConfirm.Handle(s.serveConfirm),
	}})
}

// Server accepts backends' connections.
type Server struct {
	*Service
	login  csync.Server
	gate   listen.Gate[*session]
	tlsLog listen.TLSFailures
}

// NewServer returns a server for at most maxConnections at a time. A node that returns from a drain needs a new one.
func (s *Service) NewServer(login csync.Server, maxConnections int) *Server {
	login.Degraded = s.degraded
	s.serving.Store(true)
	slots := s.newSlots(maxConnections)
	return &Server{Service: s, login: login, gate: listen.Gate[*session]{Limit: slots, Log: s.host.Log}}
}

func (s *Service) newSlots(total int) *listen.Slots {
	return listen.NewSlots(listen.Limits{Total: total, Grace: listen.LoginGrace}, s.host.Log.With("protocol", "csync"))
}

// Serve accepts connections until Shutdown.
func (s *Server) Serve(ln net.Listener) error {
	return s.gate.Serve(ln, func(conn net.Conn) { s.serve(conn, s.login) })
}

// ServeAgents accepts the agents' connections on the cluster port, until Shutdown.
func (s *Server) ServeAgents() {
	login := s.login
	login.FromAgents = true
	s.host.Port.AcceptStream.Store(new(func(conn net.Conn) {
		if s.Listening() {
			s.gate.Go(conn, func(conn net.Conn) { s.serve(conn, login) })
		} else {
			conn.Close()
		}
	}))
}

// Shutdown closes all connections. Cyrus keeps what it has not replicated in its sync log.
func (s *Server) Shutdown(ctx context.Context) error {
	defer s.serving.Store(false)
	return s.gate.Shutdown(ctx)
}

func (s *Server) serve(conn net.Conn, server csync.Server) {
	c := newSession(s.Service, conn)
	defer close(c.done)
	defer c.cut(io.EOF)
	peer := listen.AddrPort(conn.RemoteAddr()).Addr()
	slot, leave, err := s.gate.Enter(peer, c, func() { c.cut(listen.ErrEvicted) })
	if err != nil {
		s.metrics.logins.WithLabelValues(resultLimit).Inc()
		_, _ = io.WriteString(conn, csync.Busy) // so that an agent keeps its other connections
		return
	}
	defer leave()
	ctx, cancel := context.WithTimeout(c.ctx, loginLimit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { c.cutUnlessAdmitted(ctx.Err()) })()
	login, err := server.Accept(ctx, conn)
	if errors.Is(err, csync.ErrHandshake) {
		s.tlsLog.Log(s.host.Log.With("protocol", "csync", "peer", conn.RemoteAddr().String()), peer, nil, err)
	}
	if failed, ok := errors.AsType[*csync.LoginError](err); ok {
		s.refuseLogin(conn, failed.User, err)
	}
	if err != nil {
		return
	}
	backend, ok := s.cfg.Backend(login.Authc)
	if !ok {
		const text = "sync_authname must be a MUPDATE identity of this backend alone: see murderctl backend add"
		s.refuseLogin(conn, login.Authc, errors.New(text))
		login.Refuse(text)
		return
	}
	if err := slot.Protect(); err != nil {
		return
	}
	c.backend, c.role = s.host.State().CurrentName(backend), login.Role
	if c.role.Kind == csync.RoleFeeder {
		s.admitFeeder(c, login)
	} else {
		s.admit(c, login)
	}
}

// admit serves an authenticated backend. It confirms the login first, because the replica may take longer to greet than Cyrus
// waits (client_timeout).
func (s *Service) admit(c *session, login *csync.Login) {
	if s.awaitsReplica(c.backend) {
		s.metrics.logins.WithLabelValues(resultUnavailable).Inc()
		login.Refuse("the replica is unavailable")
		return
	}
	if err := s.enter(c, login.Agent); err != nil {
		s.record(c.backend, err)
		login.Refuse(err.Error())
		return
	}
	defer s.forget(c)

	c.admitted.Store(true)
	client, err := login.Admit()
	if err != nil {
		return
	}

	replica, err := s.connect(c)
	if errors.Is(err, context.Canceled) {
		return
	}
	s.record(c.backend, err)
	if err != nil {
		if !c.isLane() { // otherwise the feeder ends
			c.hold(client, err)
		}
		return
	}
	defer replica.Close()
	client.RepairNIL()
	replica.RepairNIL()
	c.relay(client, replica)
}

func (s *Server) refuseLogin(conn net.Conn, user string, err error) {
	s.metrics.logins.WithLabelValues(resultDenied).Inc()
	s.host.Log.Warn("login refused", "protocol", "csync", "peer", conn.RemoteAddr().String(), "user", user, "err", err)
	// Anyone can claim the name, but a refusal is shown only while the backend's markers are late.
	if backend, ok := s.cfg.Backend(user); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.historyOf(s.host.State().CurrentName(backend)).refusal = refusal{text: "a login as " + user + " has failed; check sync_password", at: time.Now(),
			badLogin: true}
	}
}

// errInactive is normal for a replica's own sync_client.
var errInactive = errors.New("it is not an active backend with a replica")

// connect logs in to the backend's replica, if the backend may replicate now.
func (s *Service) connect(c *session) (*csync.Replica, error) {
	if c.replica == "" {
		return nil, fmt.Errorf("%s may not replicate: %w", c.backend, errInactive)
	}
	if s.isSilent(c.replica) {
		return nil, fmt.Errorf("%s: %w", c.replica, errSilent)
	}

	ctx, cancel := context.WithTimeout(c.ctx, s.patience(c.replica))
	defer cancel()
	replica, err := s.dial(ctx, c.replica)
	if timedOut(err) {
		s.suspect(c.replica, true)
	}
	if err != nil {
		return nil, err
	}

	if err := c.checkCounter(); err != nil {
		replica.Close()
		return nil, err
	}
	c.hidePurged(replica)
	return replica, nil
}

// enter binds a session to its replica, or to none. The rule is checked under the lock, so that cutForbidden misses no session.
func (s *Service) enter(c *session, agent string) error {
	if !s.lease.valid() {
		if err := s.renew(c.ctx); err != nil {
			return fmt.Errorf("%w: %w", errNoLease, err)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.host.State()
	if self, _ := v.Node(s.host.ID); self.Services["csync"] == "" { // AwaitStopped would not wait for it
		return errors.New("this coordinator is still starting")
	}
	c.replica, _ = Target(v, c.backend)
	c.endpoint = v.Endpoint(c.replica)
	s.sessions[c] = struct{}{}

	node, _ := v.Node(agent)
	b := s.historyOf(c.backend)
	b.login, b.agent, c.failures = time.Now(), node.ID, b.failuresOf(c.role)
	return nil
}

func (s *Service) forget(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, c)
}

func (s *Service) dial(ctx context.Context, replica mbox.Server) (*csync.Replica, error) {
	return s.dialAs(ctx, s.admin, replica)
}

func (s *Service) dialAs(ctx context.Context, login backends.Admin, replica mbox.Server) (*csync.Replica, error) {
	settings, err := login.Settings(replica)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	began := time.Now()
	conn, err := csync.Dial(ctx, replica, settings, s.cfg.Port(replica), func(got mbox.Server) error {
		if s.host.State().CurrentName(got) != replica { // replication would overwrite another server's mailboxes
			return &backends.MisnamedError{Want: replica, Got: got}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.loginTime[replica] = time.Since(began)
	return conn, nil
}

// TryLogin logs in to a backend's sync_server, as the relay would if that were the replica.
func (s *Service) TryLogin(ctx context.Context, server mbox.Server) error {
	conn, err := s.dial(ctx, server)
	if err == nil {
		conn.Close()
	}
	return err
}

// record counts and logs the outcome of a login with the right password.
func (s *Service) record(backend mbox.Server, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.historyOf(backend)
	switch {
	case err == nil:
		s.metrics.logins.WithLabelValues(resultOK).Inc()
		b.refusal, b.degraded = refusal{}, time.Time{}
	case errors.Is(err, errInactive):
		s.metrics.logins.WithLabelValues(resultInactive).Inc()
		if s.host.State().LockedOut(backend) {
			s.logRefusal(backend, err.Error())
		}
	default:
		s.metrics.logins.WithLabelValues(resultUnavailable).Inc()
		b.refusal, b.degraded = refusal{text: err.Error(), at: time.Now()}, time.Now()
		s.logRefusal(backend, err.Error())
	}
}

// logRefusal needs s.mu.
func (s *Service) logRefusal(backend mbox.Server, reason string) {
	if b := s.historyOf(backend); time.Since(b.logged) >= logEvery {
		b.logged = time.Now()
		s.host.Log.Warn("replication refused", "backend", backend, "err", reason)
	}
}
