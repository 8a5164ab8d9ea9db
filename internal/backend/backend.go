// Package backend knows the servers behind the proxies: where each is dialled, how its connections
// are secured, who we are there, and whether it is worth trying at the moment.
//
// The package opens connections and chooses the SASL mechanism (RFC 4422; PLAIN, EXTERNAL, SCRAM, each
// with an authorization identity); the dialogue belongs to the protocols.
package backend

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/mbox"
	"murder/internal/network"
	"murder/internal/obs"
)

// Service is a protocol that a backend speaks.
type Service uint8

const (
	IMAP Service = iota
	LMTP
	POP3
	Sieve
	NNTP
	HTTP
	services
)

func (s Service) String() string {
	return [...]string{"imap", "lmtp", "pop3", "sieve", "nntp", "http", "?"}[min(s, services)]
}

// Errors of Dial and StartTLS. All of them wrap ErrDown: the server cannot be used now, mail for it
// waits.
var (
	ErrDown        = errors.New("backend is not available")
	ErrBreakerOpen = kindOf(ErrDown, "failed recently, not tried")
	ErrUnreachable = kindOf(ErrDown, "cannot connect")
	ErrTLS         = kindOf(ErrDown, "cannot secure the connection")
	ErrBusy        = kindOf(ErrDown, "too many connections")
	// ErrLoop is told to the operator by Dial itself.
	ErrLoop = kindOf(ErrDown, "that is this frontend itself")
)

// ErrNoMechanism means that the server offers no mechanism we may use there.
var ErrNoMechanism = errors.New("no usable mechanism")

// TLSPolicy says how connections to a server are secured.
type TLSPolicy uint8

const (
	StartTLS TLSPolicy = iota // after the greeting; a server that does not offer it is not used
	Implicit                  // from the first octet
	NoTLS                     // never
)

// Verification says which certificates are accepted.
type Verification uint8

const (
	VerifyCA   Verification = iota // itself in RootCAs, or signed by them for Settings.TLSName, the host or the servername
	VerifyName                     // signed by RootCAs, for Settings.TLSName or the host
	VerifyPin                      // the key's SHA-256 is one of Settings.Pins
	VerifyNone                     // any
)

// Settings describe one server.
type Settings struct {
	Network *network.Network

	Host  string          // to dial; "" means the server's name in the map
	Ports map[Service]int // missing ones: 143 (993 with Implicit), 2003, 110 (995), 4190
	Bind  netip.Addr      // local address to dial from; zero lets the system choose

	TLS         TLSPolicy
	Verify      Verification
	RootCAs     func() *x509.CertPool            // nil means the system's
	TLSName     string                           // expected in the certificate and sent as SNI; "" means Host
	Pins        []string                         // SHA-256 of the public key (SPKI) in hexadecimal
	Certificate func() (*tls.Certificate, error) // client certificate; nil for none
	// Trusted are certificates in DER, the server's own or its CA's. If there are any, they replace RootCAs and Pins.
	Trusted []string

	Authname string   // our identity there
	Password string   // its password
	Mechs    []string // SASL mechanisms in order of preference; nil for the usual
	// AllowPlaintext permits PLAIN in clear beyond loopback.
	AllowPlaintext bool

	MaxConns int    // connections at a time over all services, 0 for no limit
	Drain    bool   // takes no new users
	Fenced   bool   // must not be connected to
	Unknown  bool   // must not be connected to either: no operator has named it
	Public   string // name that clients may be referred to, "" for none
	Weight   int    // share of new users

	// Entry names its table in the configuration file, if it has one. After a rename, that can be a former name.
	Entry mbox.Server

	Revision uint64 // changes whenever the result of Config.Lookup does, except for Unknown
}

// Config describes all servers.
type Config struct {
	// Default holds for servers not in Servers. Settings in Servers are complete, not merged.
	Default Settings
	Servers map[mbox.Server]Settings
	// Lookup, if it is set, takes the place of Default and Servers. It is called for each connection.
	Lookup func(mbox.Server) Settings
	// Declared and All supply the lists of Set.Servers and Set.All. Without Declared that is the keys of Servers; without
	// All it is the same as Set.Servers.
	Declared, All func() []mbox.Server
	// Own reports whether this very process listens at an address, which then is no backend whatever the
	// map or the settings say; nil if it listens nowhere.
	Own func(netip.AddrPort) bool
	// Verify, if it is set, returns ErrRestored for a server that users must not get, or another error if it cannot tell.
	// It calls acknowledged if a coordinator is working on the result.
	Verify func(server mbox.Server, acknowledged func()) error
	// Dial opens a connection to host:port; nil means TCP.
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	Logger  *slog.Logger          // nil discards
	Metrics prometheus.Registerer // nil for none
}

// Set is all servers. It is safe for concurrent use.
type Set struct {
	log     *slog.Logger
	metrics metrics

	mu      sync.RWMutex
	cfg     Config
	servers map[mbox.Server]*server // those used so far
}

// New returns a set. It dials nothing.
func New(cfg Config) *Set {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Set{log: cfg.Logger, metrics: newMetrics(cfg.Metrics), cfg: cfg, servers: make(map[mbox.Server]*server)}
	obs.Register(cfg.Metrics, &reached{}).set.Store(s)
	return s
}

// Update replaces the settings. Open connections and what is known about failures stay.
func (s *Set) Update(def Settings, servers map[mbox.Server]Settings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cfg.Default, s.cfg.Servers = def, servers
	for _, srv := range s.servers {
		srv.current = nil
	}
}

// Servers returns the backends that are expected to be there even while they hold no mailbox, sorted.
func (s *Set) Servers() []mbox.Server {
	if s.cfg.Declared != nil {
		return s.cfg.Declared()
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Sorted(maps.Keys(s.cfg.Servers))
}

// All returns Servers and the backends that are known only by their mailboxes, sorted.
func (s *Set) All() []mbox.Server {
	if s.cfg.All != nil {
		return s.cfg.All()
	}
	return s.Servers()
}

// Settings returns what holds for server; the host is filled in.
func (s *Set) Settings(server mbox.Server) Settings {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.settings(server)
}

func (s *Set) settings(server mbox.Server) Settings {
	if s.cfg.Lookup != nil {
		return s.cfg.Lookup(server).For(server)
	}
	set, known := s.cfg.Servers[server]
	if !known {
		set = s.cfg.Default
		set.Host = ""
	}
	return set.For(server)
}

// For returns the settings with the address that a server's name implies, unless they have a host.
func (set Settings) For(server mbox.Server) Settings {
	if set.Host != "" {
		return set
	}
	// Cyrus: a server is named host, host:port or host:port/option; the port is that of IMAP, and
	// the option tls asks for TLS from the first octet.
	name, option, _ := strings.Cut(string(server), "/")
	if option == "tls" {
		set.TLS = Implicit
	}
	set.Host = name
	if host, port, err := net.SplitHostPort(name); err == nil {
		set.Host = host
		if n, err := strconv.Atoi(port); err == nil && set.Ports[IMAP] == 0 {
			set.Ports = maps.Clone(set.Ports)
			if set.Ports == nil {
				set.Ports = make(map[Service]int)
			}
			set.Ports[IMAP] = n
		}
	}
	return set
}

var defaultPorts = map[TLSPolicy][services]int{
	NoTLS:    {143, 2003, 110, 4190, 119, 80},
	StartTLS: {143, 2003, 110, 4190, 119, 443},
	Implicit: {993, 2003, 995, 4190, 563, 443},
}

// Port returns the port of a service.
func (set Settings) Port(svc Service) int {
	if n := set.Ports[svc]; n != 0 {
		return n
	}
	return defaultPorts[set.TLS][svc]
}

// server is what is known about one server from using it.
type server struct {
	name     mbox.Server
	conns    atomic.Int64
	open     openConns
	current  *terms // nil: not looked up yet
	address  addresses
	spool    spoolErrors
	limited  atomic.Int64 // see SessionRefused
	crashed  atomic.Int64 // likewise
	breakers [services]breaker
	monitors [services]monitor
	turns    [services]chan struct{} // held by connections that wait for the greeting

	verification verification
}

// terms are the settings of a server and what follows from them. Connections share them, and nobody changes them.
type terms struct {
	Settings
	tls    *tls.Config // with the sessions that can be resumed
	tlsErr error
}

func (t *terms) outdatedBy(now Settings) bool {
	return now.Revision != t.Revision || now.Unknown != t.Unknown
}

// use returns the terms of a server and what is known about it.
func (s *Set) use(name mbox.Server) (*terms, *server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	srv := s.servers[name]
	if srv == nil {
		srv = &server{name: name}
		for svc := range srv.turns {
			srv.turns[svc] = make(chan struct{}, approach)
			srv.monitors[svc] = monitor{set: s, name: name, svc: Service(svc), breaker: &srv.breakers[svc], epoch: time.Now(),
				srv: srv, slot: make(chan struct{}, 1), waiters: make(map[*waiter]struct{})}
		}
		s.servers[name] = srv
	}
	if srv.current != nil && s.cfg.Lookup != nil && srv.current.outdatedBy(s.cfg.Lookup(name)) {
		srv.current = nil
		for svc := range srv.breakers {
			srv.breakers[svc].expire(time.Now()) // the change may have corrected the address
		}
	}
	if srv.current == nil {
		t := &terms{Settings: s.settings(name)}
		t.tls, t.tlsErr = t.tlsConfig(name)
		srv.current = t
	}
	return srv.current, srv
}

// State describes one service of one server for status output.
type State struct {
	Server    mbox.Server
	Service   Service
	Breaker   string // closed, open, half-open
	Failures  int    // in a row
	RetryAt   time.Time
	Conns     int
	LastError string
	LastAt    time.Time // of LastError
	// Refused is why the server did not take our identity, RefusedAt when it last did so.
	Refused   string
	RefusedAt time.Time
	// Fault is why the last login failed otherwise; Problem is what the last check found.
	Fault, Problem Fault
	// Absent says that the server does not seem to have this service: it has never answered, and IMAP or LMTP does.
	Absent bool
	// DownSince is when the current outage began, zero if there is none. Only a successful dialogue ends it.
	DownSince time.Time
	// HeardAt is when the last byte arrived on any connection, zero if none has.
	HeardAt time.Time
	// Delay is how long the service keeps new connections waiting, or zero if that is not long enough to matter.
	Delay time.Duration
	// SuspectAt is the time of the latest Set.Suspect.
	SuspectAt time.Time

	triedAt, goodAt time.Time
}

// refusalFresh is how long a refusal of our identity counts without another one.
const refusalFresh = 10 * time.Minute

// failureFresh is how long a server that cannot be reached counts without another attempt. All that are known are
// tried each minute or so; one that nobody tries has left the map.
const failureFresh = time.Hour

// Down reports whether the service has an outage. One failure begins it; the breaker takes more to open.
func (s *State) Down() bool {
	return !s.Absent && !s.DownSince.IsZero() && time.Since(s.triedAt) < failureFresh
}

// Shut reports whether the server has lately refused our identity.
func (s *State) Shut() bool { return s.Refused != "" && time.Since(s.RefusedAt) < refusalFresh }

// Broken reports whether a service of server is hung, or has failed so lately that it would not even be tried.
func (s *Set) Broken(name mbox.Server, svc Service) bool {
	s.mu.RLock()
	srv := s.servers[name]
	s.mu.RUnlock()
	return srv != nil && (srv.monitors[svc].refuses() || srv.breakers[svc].open(time.Now()))
}

// State returns the states of the services of server that have been used.
func (s *Set) State(name mbox.Server) []State {
	s.mu.RLock()
	srv := s.servers[name]
	s.mu.RUnlock()
	if srv == nil {
		return nil
	}
	var states []State
	for svc := range services {
		if st := srv.breakers[svc].status(); st.Breaker != "" {
			st.Server, st.Service = name, svc
			m := &srv.monitors[svc]
			if m.hung.Load() && st.Breaker == "closed" {
				st.Breaker = "open"
			}
			if heard := m.heard.Load(); heard > 0 {
				st.HeardAt = m.epoch.Add(time.Duration(heard))
			}
			// Mail must be delivered and read; the others a site may do without.
			st.Absent = (svc == POP3 || svc == Sieve || svc == NNTP || svc == HTTP) && st.goodAt.IsZero() && st.LastError != "" &&
				(!srv.breakers[IMAP].status().goodAt.IsZero() || !srv.breakers[LMTP].status().goodAt.IsZero())
			st.Delay = m.delay()
			states = append(states, st)
		}
	}
	excuseDelays(states, time.Now())
	return states
}

// States returns the states of all services of all servers that have been used, by name.
func (s *Set) States() []State {
	var states []State
	for _, name := range s.Used() {
		states = append(states, s.State(name)...)
	}
	return states
}

// Used returns the servers that have a state, sorted.
func (s *Set) Used() []mbox.Server {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Sorted(maps.Keys(s.servers))
}

// Usable reports whether nothing is known against a service of a server.
func (s *Set) Usable(name mbox.Server, svc Service) bool {
	return !slices.ContainsFunc(s.State(name), func(st State) bool { return st.Service == svc && !st.Usable() })
}

// Forget drops the state and the metrics of a server, unless it has connections or was tried within idle.
func (s *Set) Forget(name mbox.Server, idle time.Duration) (forgotten bool) {
	if slices.ContainsFunc(s.State(name), func(st State) bool { return st.Conns > 0 || time.Since(st.triedAt) < idle }) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.servers, name)
	s.metrics.forget(name)
	return true
}

// looped notes that a server turned out to be ourselves. It is logged as LoginFailed is.
func (s *Set) looped(srv *server, svc Service, err error) {
	if srv.breakers[svc].refused(time.Now(), err) {
		s.log.Error("the map or the configuration points to this frontend itself", "backend", string(srv.name), "service", svc.String(), "err", err)
	}
}

// LoginFailed notes that a server refused our own identity, which an operator must hear of. It does
// not open the breaker, and is logged once a minute for each server and service.
func (s *Set) LoginFailed(name mbox.Server, svc Service, err error) {
	_, srv := s.use(name)
	s.metrics.logins.WithLabelValues(string(name), svc.String()).Inc()
	if srv.breakers[svc].refused(time.Now(), err) {
		s.log.Error("backend refuses the frontend's login", "backend", string(name), "service", svc.String(), "err", err,
			"hint", "run murderctl backend check")
	}
}
