package daemon

import (
	"crypto/tls"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"murder/cluster/backends/capacity"
	"murder/internal/auth"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/internal/placement"
	"murder/mupdate"
	"murder/proxy/imap"
	"murder/proxy/login"
	"murder/proxy/nntp"
	"murder/proxy/pop3"
	"murder/proxy/sieve"
)

func (d *daemon) openMUPDATE() (*service, error) {
	c := &d.cfg.MUPDATE
	upstream := c.Upstream
	if d.cfg.Votes() {
		upstream = ""
	}
	proxies, err := prefixes(c.Proxies)
	if err != nil {
		return nil, err
	}
	srv := mupdate.New(mupdate.Config{
		Directory: d.mupdateDirectory(), Auth: d.mupdateMechanisms(d.users.failures), NodeID: d.cfg.Node.ID, ServerName: hostname(c.ServerName), Version: version,
		Upstream: upstream, Roles: &d.identities, SignedOn: d.node.Backends().RecordLogin, AllowProxy: c.AllowProxy, TLS: d.tlsFor(),
		ReadOnly: c.ReadOnly, StrictRFC: c.StrictRFC, DenyUnknownDelete: c.DenyUnknownDelete,
		DenyUnboundDelete: c.DenyUnboundDelete, NoopStrict: c.NoopStrict, CompleteTransfer: c.CompleteTransfer, DefaultDomain: d.cfg.Namespace.DefaultDomain,
		Replay: map[string]mupdate.ReplayMode{"suspect": mupdate.ReplaySuspect, "all": mupdate.ReplayAll,
			"off": mupdate.ReplayOff}[c.Replay],
		Pushed:        d.reconciler.Pushed,
		Unverified:    d.restored.Unverified,
		GuardFile:     filepath.Join(d.cfg.Node.DataDir, "mupdate-shown"),
		ConflictBrake: c.ConflictBrake, MaxConnections: c.MaxConnections, LoginTimeout: c.LoginTimeout.Duration,
		IdleTimeout: c.IdleTimeout.Duration, CommandTimeout: c.CommandTimeout.Duration, Proxies: proxies,
		Logger: d.log, Metrics: d.scope,
	})
	d.operations.addMUPDATE(srv)
	s := &service{listeners: d.listeners("mupdate", d.tlsFor(), srv.ServeTLS), stop: srv.Shutdown, commits: true,
		listening: d.isolation.Connected}
	if d.isAgent() { // elsewhere, a dismissed Cyrus frontend would reconnect and fetch the whole map twice
		s.dismiss = srv.Dismiss
	}
	return s, nil
}

func (d *daemon) openIMAP(f frontend) (*service, error) {
	c := &d.current().IMAP
	cert := d.tlsFor("imap")
	proxies, err := prefixes(c.Proxies)
	if err != nil {
		return nil, err
	}
	srv, err := imap.New(imap.Config{
		Hostname: hostname(c.Hostname), Version: version, Directory: d.clientDirectory(), Backends: d.backends, Auth: f.auth,
		Namespace: namespace(&d.cfg.Namespace), TLS: cert, Proxies: proxies, ProxiesEndTLS: d.cfg.TLS.TrustProxies,
		Limits: imap.Limits{Connections: c.MaxConnections, PreAuth: c.LoginTimeout.Duration, Idle: c.IdleTimeout.Duration,
			PerAddress: c.MaxPerAddress, PerUser: c.MaxPerUser, Append: c.MaxMessage},
		Placement: d.placement(), Autocreate: c.Autocreate, Delegate: &d.delegate, UserNames: &d.provision, Audit: d.auditIMAP,
		Suspect:  d.reconciler.Suspect,
		Suppress: c.Suppress, HideOrigin: c.HideOrigin, WarmFor: c.WarmFor.Duration, SpecialUse: c.SpecialUse,
		ProbeInterval: max(c.ProbeInterval.Duration, 0), ProbeOnce: c.ProbeInterval.Never(),
		ResumeFor: c.ResumeFor.Duration, LastFence: d.lastFence, Replication: &d.syncrep, Recent: &d.userStatus.Recent,
		Referrals: imap.Referrals{At: refers(c.Referrals, c.ReferralsOn), Status: c.ReferralStatus},
		Logger:    d.log, Metrics: d.scope,
	})
	if err != nil {
		return nil, err
	}
	d.autocreate = srv.Autocreate
	return &service{
		listeners: d.listeners("imap", cert, srv.Serve), stop: srv.Shutdown, dismiss: srv.Dismiss, sessions: imapSessions(srv), occupants: srv.Occupants,
		reload: func(cfg *config.Config) { srv.KeepWarm(cfg.IMAP.WarmFor.Duration) },
	}, nil
}

// refers returns on which listeners clients are sent to the backends: nil for none.
func refers(on bool, only []string) func(net.Addr) bool {
	if !on {
		return nil
	}
	var these []*net.TCPAddr
	for _, addr := range only {
		if at, err := net.ResolveTCPAddr("tcp", addr); err == nil { // else it could not be listened on
			these = append(these, at)
		}
	}
	return func(ln net.Addr) bool {
		at, ok := ln.(*net.TCPAddr)
		return len(only) == 0 || ok && slices.ContainsFunc(these, func(a *net.TCPAddr) bool {
			return a.Port == at.Port && (a.IP.Equal(at.IP) || (a.IP == nil || a.IP.IsUnspecified()) && at.IP.IsUnspecified())
		})
	}
}

// placement says where new users go.
func (d *daemon) placement() placement.Config {
	c := &d.cfg.IMAP
	p := placement.Config{Policy: placement.Policy(c.Placement), Servers: servers(c.PlaceOn), FullAt: c.FullAt}
	for _, name := range slices.Sorted(maps.Keys(c.Place)) {
		rule := placement.Rule{Domain: c.Place[name].Domain, Servers: servers(c.Place[name].On)}
		if match := c.Place[name].Match; match != "" {
			rule.Match = regexp.MustCompile(match) // it has been tried when the file was read
		}
		p.Rules = append(p.Rules, rule)
	}
	p.Weight = func(server mbox.Server) int { return d.backends.Settings(server).Weight }
	p.Accept = func(server mbox.Server) bool { return !d.backends.Settings(server).Drain }
	p.NearlyFull = func(server mbox.Server) bool { return capacity.NearlyFull(d.host.State(), server) }
	return p
}

// loginConfig is what POP3 and ManageSieve share.
func (d *daemon) loginConfig(auth *auth.Mechanisms, limits login.Limits, cert *tls.Config, proxies []string) (login.Config, error) {
	trusted, err := prefixes(proxies)
	return login.Config{
		Hostname: hostname(""), Version: version, Directory: d.clientDirectory(), Backends: d.backends, Auth: auth,
		Namespace: namespace(&d.cfg.Namespace), Self: mbox.Server(d.cfg.Backends.Self), TLS: cert, Proxies: trusted, Limits: limits,
		ProxiesEndTLS: d.cfg.TLS.TrustProxies, Logger: d.log, Metrics: d.scope,
		Uploads: login.Uploads{Replication: &d.syncrep, Recent: &d.userStatus.Recent},
	}, err
}

func (d *daemon) openPOP3(f frontend) (*service, error) {
	c := &d.cfg.POP3
	cert := d.tlsFor("pop3")
	limits := login.Limits{Connections: c.MaxConnections, PerAddress: c.MaxPerAddress, PerUser: c.MaxPerUser, Idle: c.IdleTimeout.Duration}
	base, err := d.loginConfig(f.auth, limits, cert, c.Proxies)
	if err != nil {
		return nil, err
	}
	cfg := pop3.Config{Config: base, Subfolders: c.Subfolders}
	if d.cfg.IMAP.Autocreate {
		if !d.cfg.Listens("imap") { // the IMAP server places new users, so it runs without listeners
			placer, err := d.openIMAP(f)
			if err != nil {
				return nil, err
			}
			placer.name = "autocreate"
			d.services.add(placer)
		}
		cfg.Autocreate = d.autocreate
	}
	srv, err := pop3.New(cfg)
	if err != nil {
		return nil, err
	}
	clients := loginSessions("pop3", srv)
	clients.CloseBlocking = srv.CloseBlocking
	return &service{
		listeners: d.listeners("pop3", cert, srv.Serve), stop: srv.Shutdown, dismiss: srv.Dismiss,
		sessions: clients, occupants: srv.Occupants,
	}, nil
}

func (d *daemon) openSieve(f frontend) (*service, error) {
	c := &d.cfg.Sieve
	cert := d.tlsFor("managesieve")
	limits := login.Limits{Connections: c.MaxConnections, PerAddress: c.MaxPerAddress, PerUser: c.MaxPerUser, Idle: c.IdleTimeout.Duration}
	base, err := d.loginConfig(f.auth, limits, cert, c.Proxies)
	if err != nil {
		return nil, err
	}
	srv, err := sieve.New(sieve.Config{Config: base, ProbeOnce: d.cfg.IMAP.ProbeInterval.Never(), Referrals: refers(c.Referrals, c.ReferralsOn),
		Replica: func(backend mbox.Server) mbox.Server { return d.node.State().Pair(backend).Replica() }})
	if err != nil {
		return nil, err
	}
	return &service{
		listeners: d.listeners("sieve", cert, srv.Serve), stop: srv.Shutdown, dismiss: srv.Dismiss,
		sessions: loginSessions("sieve", srv), occupants: srv.Occupants,
	}, nil
}

func (d *daemon) openNNTP(f frontend) (*service, error) {
	c := &d.cfg.NNTP
	cert := d.tlsFor("nntp")
	limits := login.Limits{Connections: c.MaxConnections, PerAddress: c.MaxPerAddress, PerUser: c.MaxPerUser, Idle: c.IdleTimeout.Duration}
	base, err := d.loginConfig(f.auth, limits, cert, c.Proxies)
	if err != nil {
		return nil, err
	}
	srv, err := nntp.New(nntp.Config{Config: base, Prefix: c.Prefix})
	if err != nil {
		return nil, err
	}
	return &service{
		listeners: d.listeners("nntp", cert, srv.Serve), stop: srv.Shutdown, dismiss: srv.Dismiss,
		sessions: loginSessions("nntp", srv),
	}, nil
}

// hostname is a name for greetings: what the operator says, else this host's.
func hostname(name string) string {
	if name == "" {
		name, _ = os.Hostname()
	}
	return name
}
