// Package relay passes Cyrus's replication from a backend to its replica, while the registry says that this backend is the
// active one. A backend that replicates through it cannot reach its successor after a failover, whatever runs there.
//
// A backend logs in with its own MUPDATE identity. The coordinator logs in to the replica's sync_server as the administrator,
// and then copies bytes (session.go). It does so only under a lease (lease.go), and cuts off a replica that hangs (silence.go).
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"murder/cluster/backends"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/limit"
	"murder/internal/listen"
	"murder/internal/mbox"
)

const (
	loginLimit = 20 * time.Second
	// maxStrangers limits the connections from one address that have not logged in yet.
	maxStrangers = 256
	// logEvery spaces out the log lines about one backend. A refused sync_client retries every second.
	logEvery = time.Minute
)

// Target returns the replica to which a backend may replicate. This is the relay's only rule.
func Target(v *fsm.View, backend mbox.Server) (replica mbox.Server, ok bool) {
	if v.Standby(backend) {
		return "", false
	}
	for b := range v.RegisteredBackends {
		if b.ReplicaOf == backend && backend != "" && b.Fence == fsm.Unfenced {
			return b.Name, true
		}
	}
	return "", false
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
}

// Service is one node's relay.
type Service struct {
	host    *service.Host
	cfg     Config
	admin   backends.Admin
	metrics metrics
	lease   lease
	markers markerLog

	mu       sync.Mutex
	sessions map[*session]struct{}     // those that have a replica
	silent   map[mbox.Server]*silence  // replicas that are being probed
	refusals map[mbox.Server]refusal   // the last one of each backend, until it is admitted
	standby  map[mbox.Server]time.Time // the last login of each server that may not replicate
	logged   map[mbox.Server]time.Time // when a refusal was last logged
}

type refusal struct {
	text string
	at   time.Time
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin, s.metrics = h, cfg, cfg.Backends.Admin(backends.ReachInService), newMetrics()
	s.sessions, s.silent = map[*session]struct{}{}, map[mbox.Server]*silence{}
	s.refusals, s.standby, s.logged = map[mbox.Server]refusal{}, map[mbox.Server]time.Time{}, map[mbox.Server]time.Time{}
	h.Register(service.Service{Name: "replication", Run: s.run, Metrics: s.metrics, Calls: []service.Call{
		service.Handle(callStop, service.Coordinators, s.confirmStop),
		service.Handle(callObserve, service.Coordinators, s.observe),
	}})
}

// Server accepts backends' connections.
type Server struct {
	*Service
	login     csync.Server
	gate      listen.Gate[*session]
	strangers *limit.Conns
}

// NewServer returns a server for at most maxConnections at a time. A node that returns from a drain needs a new one.
func (s *Service) NewServer(login csync.Server, maxConnections int) *Server {
	return &Server{Service: s, login: login, strangers: limit.NewConns(0, maxStrangers),
		gate: listen.Gate[*session]{Limit: limit.NewConns(maxConnections, 0), Log: s.host.Log}}
}

// Serve accepts connections until Shutdown.
func (s *Server) Serve(ln net.Listener) error { return s.gate.Serve(ln, s.serve) }

// Shutdown closes all connections. Cyrus keeps what it has not replicated in its sync log.
func (s *Server) Shutdown(ctx context.Context) error { return s.gate.Shutdown(ctx) }

func (s *Server) serve(conn net.Conn) {
	c := newSession(s.Service, conn)
	defer close(c.done)
	defer c.cut(io.EOF)
	peer := listen.AddrPort(conn.RemoteAddr()).Addr()
	leave, err := s.gate.Enter(peer, c)
	if err == nil {
		defer leave()
		err = s.strangers.Acquire(peer)
	}
	if err != nil {
		s.metrics.logins.WithLabelValues(resultLimit).Inc()
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, loginLimit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { c.cutUnlessAdmitted(ctx.Err()) })()
	login, err := s.login.Accept(ctx, conn)
	s.strangers.Release(peer)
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
	defer s.forget(c)
	replica, err := s.connect(ctx, c, s.host.State().CurrentName(backend))
	if s.record(c.backend, err); err != nil {
		login.Refuse(err.Error())
		return
	}
	defer replica.Close()
	if client, err := login.Admit(); err == nil {
		c.relay(client, replica)
	}
}

func (s *Server) refuseLogin(conn net.Conn, user string, err error) {
	s.metrics.logins.WithLabelValues(resultDenied).Inc()
	s.host.Log.Warn("login refused", "protocol", "csync", "peer", conn.RemoteAddr().String(), "user", user, "err", err)
	// Anyone can claim the name, but a refusal is shown only while the backend's markers are late.
	if backend, ok := s.cfg.Backend(user); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refusals[s.host.State().CurrentName(backend)] = refusal{"a login as " + user + " has failed; check sync_password", time.Now()}
	}
}

// errInactive is the normal refusal of a replica's own sync_client.
var errInactive = errors.New("it is not an active backend with a replica")

// connect logs in to the backend's replica, if the backend may replicate now.
func (s *Service) connect(ctx context.Context, c *session, backend mbox.Server) (*csync.Replica, error) {
	c.backend = backend
	if _, ok := Target(s.host.State(), backend); !ok { // a stale map can only delay replication
		return nil, fmt.Errorf("%s may not replicate: %w", backend, errInactive)
	}
	if !s.lease.valid() {
		if err := s.renew(ctx); err != nil {
			return nil, fmt.Errorf("%w: %w", errNoLease, err)
		}
	}
	if err := s.enter(c); err != nil {
		return nil, err
	}
	replica, err := s.dial(ctx, c.replica)
	if timedOut(err) {
		s.suspect(c.replica, true)
	}
	return replica, err
}

// enter binds a session to its replica. The rule is checked under the lock, so that cutForbidden misses no session.
func (s *Service) enter(c *session) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	replica, ok := Target(s.host.State(), c.backend)
	if !ok {
		return fmt.Errorf("%s may not replicate: %w", c.backend, errInactive)
	}
	if self, _ := s.host.State().Node(s.host.ID); self.Services["csync"] == "" { // AwaitStopped would not wait for it
		return errors.New("this coordinator is still starting")
	}
	if state := s.silent[replica]; state != nil && state.confirmed {
		return fmt.Errorf("%s: %w", replica, errSilent)
	}
	c.replica, s.sessions[c] = replica, struct{}{}
	return nil
}

func (s *Service) forget(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, c)
}

func (s *Service) dial(ctx context.Context, replica mbox.Server) (*csync.Replica, error) {
	settings, err := s.admin.Settings(replica)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	return csync.Dial(ctx, replica, settings, s.cfg.Port(replica), func(got mbox.Server) error {
		if s.host.State().CurrentName(got) != replica { // replication would overwrite another server's mailboxes
			return &backends.MisnamedError{Want: replica, Got: got}
		}
		return nil
	})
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
	switch {
	case err == nil:
		s.metrics.logins.WithLabelValues(resultOK).Inc()
		delete(s.refusals, backend)
		return
	case errors.Is(err, errInactive):
		s.metrics.logins.WithLabelValues(resultInactive).Inc()
		if s.standby[backend] = time.Now(); !s.host.State().LockedOut(backend) {
			return
		}
	default:
		s.metrics.logins.WithLabelValues(resultUnavailable).Inc()
		s.refusals[backend] = refusal{err.Error(), time.Now()}
	}
	if time.Since(s.logged[backend]) >= logEvery {
		s.logged[backend] = time.Now()
		s.host.Log.Warn("replication refused", "backend", backend, "err", err)
	}
}
