package daemon

import (
	"net"
	"net/netip"

	"murder/cluster/admin"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/lmtp"
	"murder/lmtp/socketmap"
)

// openResolver returns the recipient lookup that LMTP, the socketmap and the admin API share.
func (d *daemon) openResolver() (*lmtp.Resolver, error) {
	c := &d.cfg.LMTP
	resolver, err := lmtp.NewResolver(lmtp.ResolverConfig{
		Directory: d.clientDirectory(), Suspended: d.removal.Err,
		Mapping: d.mapping(), Contradicted: d.settings.Contradicted,
		Self: d.self(), UnknownUsers: mbox.Server(c.UnknownBackend), Metrics: d.scope,
	})
	if err != nil {
		return nil, err
	}
	d.domains.Set(d.current().Socketmap.ASCIIDomains())
	recipients := socketmap.Handler(resolver, &d.domains, c.DeferUnknown, d.syncrep.Synchronous)
	d.recipients.Store(&recipients)
	return resolver, nil
}

func (d *daemon) mapping() lmtp.Mapping {
	c := &d.cfg.LMTP
	return lmtp.Mapping{
		Namespace: namespace(&d.cfg.Namespace), KeepCase: !c.Downcase, PostUser: c.PostUser, Fuzzy: c.Fuzzy,
		Catchall: mbox.UserID(c.Catchall),
	}
}

// self are the servernames that mean this host; none unless they are configured, because a backend may
// run on the same host under its name.
func (d *daemon) self() []mbox.Server {
	if d.cfg.Backends.Self == "" {
		return nil
	}
	return []mbox.Server{mbox.Server(d.cfg.Backends.Self)}
}

func (d *daemon) openLMTP(f frontend) (*service, error) {
	c := &d.cfg.LMTP
	trusted, err := prefixes(c.TrustedNetworks)
	if err != nil {
		return nil, err
	}
	proxies, err := prefixes(c.Proxies)
	if err != nil {
		return nil, err
	}
	srv, err := lmtp.New(lmtp.Config{
		Hostname: hostname(c.Hostname), Resolver: f.resolver, Backends: d.backends, IMAP: d.backends, Replication: &d.syncrep, Auth: f.auth,
		Admins:          func() []string { return d.sameNames(d.current().LMTP.Admins) },
		TrustedNetworks: trusted, Proxies: proxies, Accounts: d.accounts, TLS: d.tlsFor(), MaxMessage: c.MaxMessage, Fold: c.Fold,
		CheckAtBackend: c.RcptCheck == "backend", DeferUnknown: c.DeferUnknown, SpoolDir: c.SpoolDir,
		NoTrace: !c.Trace, Recent: &d.userStatus.Recent, Suspect: d.userStatus.Suspect,
		OnlyBackend: d.isOnlyBackend, Failover: lmtp.Failover{Wait: d.failover.MailWait, MaxHeld: d.maxHeld},
		Limits: lmtp.Limits{
			Connections: c.MaxConnections, PerSource: c.MaxPerAddress, BackendConns: c.MaxBackend, Recipients: c.MaxRecipients, Spool: c.MaxSpool,
			Idle: c.IdleTimeout.Duration, Data: c.DataTimeout.Duration, Handling: c.HandlingTimeout.Duration,
			Envelope: c.EnvelopeTimeout.Duration, Reply: c.OutcomeTimeout.Duration,
		},
		Logger: d.log, Metrics: d.scope,
	})
	if err != nil {
		return nil, err
	}
	d.operations.addLMTP(srv)
	if dir, trouble := srv.Spool(); trouble != nil {
		d.log.Error("cannot accept messages; this node is not ready", "folder", dir, "err", trouble)
	}
	serve := func(opt lmtp.ListenOptions) func(net.Listener) error {
		return func(ln net.Listener) error { return srv.Serve(ln, opt) }
	}
	listeners := []listener{
		{"lmtp", c.Listen, &c.Socket, serve(lmtp.ListenOptions{})},
		{"lmtp for MTAs without a login", c.ListenTrusted, &c.Socket, serve(lmtp.ListenOptions{Trusted: true})},
		{"lmtp over TLS", c.ListenTLS, nil, serve(lmtp.ListenOptions{TLS: d.tlsFor()})},
	}
	ready := func(health *admin.Health) {
		if dir, trouble := srv.Spool(); trouble != nil {
			health.Add("folder for messages", false, trouble.Error())
		} else if dir != "" {
			health.Add("folder for messages", true, dir)
		}
	}
	return &service{listeners: listeners, stop: srv.Shutdown, dismiss: srv.Dismiss, commits: true, ready: ready, occupants: srv.Occupants}, nil
}

func (d *daemon) openSocketmap(f frontend) (*service, error) {
	c := &d.cfg.Socketmap
	allowed, err := prefixes(c.Allowed)
	if err != nil {
		return nil, err
	}

	srv, err := socketmap.New(socketmap.Config{
		Resolver: f.resolver, Backends: d.backends, ProxyTransport: c.ProxyTransport, OwnTransport: ownTransport(d.cfg.LMTP.ListenTrusted), DeferUnknown: d.cfg.LMTP.DeferUnknown,
		Domains: &d.domains, Synchronous: d.syncrep.Synchronous, Connections: c.MaxConnections, Recent: &d.userStatus.Recent,
		Namespace: namespace(&d.cfg.Namespace), Allowed: allowed, Accounts: d.accounts, CheckSender: d.senderCheck(f.auth), Logger: d.log, Metrics: d.scope,
	})
	if err != nil {
		return nil, err
	}
	listeners := []listener{{"socketmap", c.Listen, &c.Socket, srv.Serve}}
	for name, table := range c.Tables {
		serve := func(ln net.Listener) error { return srv.ServeTable(ln, name) }
		listeners = append(listeners, listener{"socketmap table " + name, table.Listen, &c.Socket, serve})
	}
	return &service{listeners: listeners, stop: srv.Shutdown}, nil
}

func prefixes(list []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, s := range list {
		p, err := config.ParsePrefix(s)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

func (d *daemon) socketmapFindings() []admin.Finding {
	return append(d.domainFindings(), d.transportFindings()...)
}

// lacksProxyTransport reports whether a transport map is in use that cannot name a frontend.
func (d *daemon) lacksProxyTransport() bool {
	return !d.domains.LastBackendLookup().IsZero() && d.cfg.Socketmap.ProxyTransport == "" && len(d.cfg.LMTP.ListenTrusted) == 0
}

func (d *daemon) transportFindings() []admin.Finding {
	if !d.lacksProxyTransport() {
		return nil
	}

	for b := range d.node.State().RegisteredBackends {
		if d.syncrep.Synchronous(b.Name) {
			return []admin.Finding{{Level: admin.LevelProblem, Kind: "socketmap", Subject: d.cfg.Node.ID, Urgency: admin.UrgencyNow,
				Detail: "synchronous replication needs delivery through a frontend, but socketmap.proxy_transport is not set",
				Impact: "The transport map defers all mail for backends with synchronous replication.",
				Diagnosis: admin.Diagnose("no-transport", "The transport map of "+d.cfg.Node.ID+" defers mail",
					admin.Do("set socketmap.proxy_transport to the MTA's transport for a frontend's LMTP port, and restart murderd").On(d.cfg.Node.ID))}}
		}
	}
	return nil
}

func (d *daemon) domainFindings() []admin.Finding {
	if !d.domains.Needed() || d.cfg.Namespace.VirtDomains {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelNotice, Kind: "socketmap", Subject: d.cfg.Node.ID,
		Detail: "an MTA looks up mail routes here, but socketmap.domains is not set",
		Impact: "Only addresses in namespace.defaultdomain are routed. Other mail takes the MTA's default route for its domain.",
		Diagnosis: admin.Diagnose("no-domains", d.cfg.Node.ID+" does not know the site's domains",
			admin.Do("list all of the site's mail domains in socketmap.domains on every frontend, and reload murderd; mail for an omitted domain can bounce"))}}
}

// isOnlyBackend reports whether no other server has mailboxes.
func (d *daemon) isOnlyBackend(server mbox.Server) bool {
	for other := range d.node.State().Servers {
		if other.Server != server {
			return false
		}
	}
	return true
}

// maxHeld is this node's part of lmtp.max_held. An MTA on another host may divide its sessions among all nodes that serve LMTP.
func (d *daemon) maxHeld(local bool) int {
	limit, nodes := d.cfg.LMTP.MaxHeld, 0
	for n := range d.node.State().Nodes {
		if n.Services["lmtp"] != "" {
			nodes++
		}
	}
	if local || nodes == 0 {
		return limit
	}
	return (limit + nodes - 1) / nodes
}
