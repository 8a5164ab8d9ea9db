package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"

	"murder/cluster/admin"
	"murder/cluster/users/sessions"
	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/config"
	listening "murder/internal/listen"
	"murder/internal/locate"
	"murder/internal/obs"
	"murder/lmtp"
)

// protocols registers what a frontend serves, in start order. name is the protocol's section in the configuration, whose
// addresses are in config.Listeners. open is called only if there are any: at startup, and again after each drain. It
// registers metrics with d.scope. The daemon does the rest, from the service that open returns and the protocol's entries
// in open_files.go.
var protocols = []struct {
	name string
	open func(*daemon, frontend) (*service, error)
}{
	{"imap", (*daemon).openIMAP},
	{"pop3", (*daemon).openPOP3},
	{"sieve", (*daemon).openSieve},
	{"nntp", (*daemon).openNNTP},
	{"http", (*daemon).openHTTP},
	{"lmtp", (*daemon).openLMTP},
	{"socketmap", (*daemon).openSocketmap},
	{"smtp_auth", (*daemon).openSMTPAuth},
}

// frontend is what the protocols share, in addition to d.node and d.backends.
type frontend struct {
	auth     *auth.Mechanisms
	resolver *lmtp.Resolver
}

// service is a protocol's running server.
type service struct {
	name      string // set by start
	listeners []listener
	stop      func(context.Context) error // on drain and shutdown: closes the listeners and ends the sessions

	// The rest is optional.
	commits   bool                        // an interrupted client cannot tell whether its message or change was stored
	dismiss   func(context.Context) error // on shutdown, before stop: ends the present sessions and continues to accept
	sessions  sessions.Server             // for murderctl session list and kick
	occupants locate.Occupants            // for the hold of a move
	reload    func(*config.Config)        // on SIGHUP
	ready     func(*admin.Health)         // adds readiness checks
	listening func() bool                 // its ports are closed while this is false
}

// listener is a list of addresses that are served in the same way.
type listener struct {
	name   string // in error messages
	addrs  []string
	socket *config.Socket // owner and mode; required if an address can be a unix socket
	serve  func(net.Listener) error
}

// serviceList holds the running services. Drains, reloads and readiness checks use it concurrently.
type serviceList struct {
	mu   sync.Mutex
	list []*service
}

func (l *serviceList) add(s *service) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, s)
}

func (l *serviceList) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = nil
}

func (l *serviceList) all() []*service {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}

func (l *serviceList) names() (names []string) {
	for _, s := range l.all() {
		names = append(names, s.name)
	}
	return names
}

func (l *serviceList) reload(cfg *config.Config) {
	for _, s := range l.all() {
		if s.reload != nil {
			s.reload(cfg)
		}
	}
}

func (l *serviceList) checkReady(health *admin.Health) {
	for _, s := range l.all() {
		if s.ready != nil {
			s.ready(health)
		}
	}
}

// openServices starts MUPDATE, which every role can serve, the replication relay, and on a frontend the registered protocols.
func (d *daemon) openServices() error {
	d.scope = obs.NewScope(d.reg)
	if err := d.start("mupdate", d.openMUPDATE); err != nil {
		return err
	}
	if err := d.start("replication", d.openReplication); err != nil || !d.cfg.Serves() {
		return err
	}
	f, err := d.openFrontend()
	if err != nil {
		return err
	}
	for _, p := range protocols {
		if err := d.start(p.name, func() (*service, error) { return p.open(d, f) }); err != nil {
			return err
		}
	}
	return nil
}

func (d *daemon) openFrontend() (f frontend, err error) {
	settings, err := d.frontendSettings(&d.current().Backends)
	if err != nil {
		return f, err
	}
	if d.backends == nil { // what is known of them outlives a drain
		d.backends = d.node.Backends().Open(settings, backend.Config{Own: d.own.listens, Verify: d.restored.Verify, Logger: d.log, Metrics: d.reg})
	}
	if f.auth, err = d.mechanisms(); err != nil {
		return f, err
	}
	f.resolver, err = d.openResolver()
	return f, err
}

// start opens a protocol if it is configured, and binds its listeners.
func (d *daemon) start(name string, open func() (*service, error)) error {
	if !d.cfg.Listens(name) {
		return nil
	}
	s, err := open()
	if err != nil {
		return err
	}
	s.name = name
	d.services.add(s) // first, so that it is stopped if an address cannot be bound
	if s.sessions.List != nil {
		d.sessions.Add(s.sessions)
	}
	for _, l := range s.listeners {
		if err := d.bind(name, l, s.listening); err != nil {
			return err
		}
	}
	return nil
}

// listeners returns the configured TCP listeners of a protocol. serve gets cert for implicit TLS, otherwise nil.
func (d *daemon) listeners(protocol string, cert *tls.Config, serve func(net.Listener, *tls.Config) error) (list []listener) {
	for _, l := range d.cfg.Listeners() {
		if l.Protocol() != protocol {
			continue
		}
		name, implicit := protocol, (*tls.Config)(nil)
		if l.TLS {
			name, implicit = protocol+" over TLS", cert
		}
		list = append(list, listener{name: name, addrs: *l.Addrs, serve: func(ln net.Listener) error { return serve(ln, implicit) }})
	}
	return list
}

// bind listens on all addresses of l, or on none, and serves them.
func (d *daemon) bind(protocol string, l listener, wanted func() bool) error {
	proxies, err := prefixes(d.cfg.Proxies()[protocol])
	if err != nil {
		return err
	}

	var bound []net.Listener
	for _, addr := range l.addrs {
		if at, err := netip.ParseAddrPort(addr); err == nil {
			d.own.add(net.TCPAddrFromAddrPort(at)) // before a client can connect
		}
		ln, err := d.listen(protocol, addr, l.socket)
		if err != nil {
			for _, ln := range bound {
				ln.Close()
			}
			return fmt.Errorf("listening for %s: %w%s", l.name, err, listenHint(addr, err))
		}
		if wanted != nil {
			ln = listening.While(d.network, ln, wanted)
		}
		ln = d.accounts.GuardProxies(ln, proxies)
		bound = append(bound, d.files.Listener(ln, protocol, busyResponse(d.cfg, protocol, addr)))
	}
	for _, ln := range bound {
		d.own.add(ln.Addr())
		go func() {
			if err := l.serve(ln); err != nil && !errors.Is(err, net.ErrClosed) {
				d.fail(fmt.Errorf("serving %s on %s: %w", l.name, ln.Addr(), err))
			}
		}()
	}
	return nil
}

// listenHint says what to do about an address that cannot be bound.
func listenHint(addr string, err error) string {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return "; another program is using it: see \"ss -lntp\", or choose another address"
	case errors.Is(err, syscall.EACCES) && !strings.HasPrefix(addr, "/"):
		return "; ports below 1024 need CAP_NET_BIND_SERVICE, which the systemd unit grants"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return "; this machine does not have that address"
	}
	return ""
}
