package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"time"
	_ "time/tzdata" // the console shows local times, also in a container without zone files

	"murder/cluster/admin"
	"murder/cluster/console"
	"murder/cluster/mailboxes/nearquota"
	"murder/cluster/mailboxes/search"
	"murder/cluster/operator/events"
	"murder/cluster/pairs/pairhistory"
	clusterservice "murder/cluster/service"
	"murder/cluster/users/privileged"
	"murder/fsm"
	"murder/internal/config"
	listening "murder/internal/listen"
	"murder/internal/mbox"
	"murder/lmtp"
)

const maxConsoleConnections = 256

// webConsole is the console of this node, and where it listens.
type webConsole struct {
	*console.Console
	guard   privileged.Service
	history pairhistory.Service
	quotas  nearquota.Service

	addr *net.TCPAddr // of the first listener; nil without one
	tls  bool
	err  error // why the default address could not be used
}

// registerConsole adds the services whose data only the console and murderctl show.
func (d *daemon) registerConsole(h *clusterservice.Host) {
	d.events.Namespace = namespace(&d.cfg.Namespace)
	d.events.Register(h, version, filepath.Join(d.cfg.Node.DataDir, "audit-pending.json"))
	d.console.guard.Register(h, d.privilegesOf)
	d.audit = h.Audit
	h.Register(clusterservice.Service{Name: "console", Describe: func(n *admin.NodeStatus) {
		n.Backup, n.NoBackup = d.backups.Last(), d.reloaded.Load().Backup.Dir == ""
		d.describeCertificates(n)
	}})
}

func (d *daemon) consoleRoutes() []admin.Route {
	routes := search.Routes(search.Config{
		State:     func() *fsm.View { return d.node.State() },
		Namespace: func() mbox.Namespace { return namespace(&d.cfg.Namespace) },
		Recipient: d.recipientOf,
	})
	routes = slices.Concat(routes, events.Routes(&d.events), pairhistory.Routes(&d.console.history), nearquota.Routes(&d.console.quotas))
	return append(routes, admin.CreateConsoleLink.Handle(func(_ context.Context, req admin.ConsoleLinkRequest) (admin.ConsoleLink, error) {
		return d.consoleLink(cmp.Or(req.By, "operator"))
	}))
}

// recipientOf returns the mailbox that receives the mail for an address.
func (d *daemon) recipientOf(text string) (mbox.Name, bool) {
	address, err := lmtp.ParseAddress(text)
	if err != nil {
		return "", false
	}
	target, ok := lmtp.Mapping{Namespace: namespace(&d.cfg.Namespace), KeepCase: !d.cfg.LMTP.Downcase, PostUser: d.cfg.LMTP.PostUser}.Target(address)
	return target.Name, ok
}

// openConsoleLogins lets administrators log in by password on a node without mail frontends, if its console has been
// configured and it has a source of users. A frontend opens its sources with its services.
func (d *daemon) openConsoleLogins() error {
	c := d.cfg
	if c.Serves() || c.Console.Optional() || len(c.Console.Listen) == 0 || len(c.Users.Sources()) == 0 || c.Users.PassThrough {
		return nil
	}
	_, err := d.mechanisms()
	return err
}

// openConsole serves the console. It does not depend on membership, and stays open while the node is drained.
func (d *daemon) openConsole(api http.Handler) error {
	c := &d.cfg.Console
	d.console.Console = console.New(console.Config{
		API: admin.NewLocalClient(api).AllNodes(), Node: d.cfg.Node.ID, Version: version, Namespace: namespace(&d.cfg.Namespace),
		Hostnames: c.Hostnames, Actions: c.Actions, Login: d.users.login.Load,
		Readers:  func() []string { return d.sameNames(d.current().Console.Readers) },
		HelpDesk: d.helpDeskMembers, Guard: &d.console.guard,
		BackendAdmin: func() bool { return adminSettings(d.current(), d.network).Authname != "" },
		AppSources:   append(d.cfg.Users.AppSources(), "app_passwords"), Log: d.log, Now: time.Now,
	})
	for _, addr := range d.cfg.ConsoleAddrs() {
		ln, err := d.network.Listen(addr)
		if err != nil && c.Optional() {
			d.console.err = err
			d.log.Info("running without a console: its default address is not available", "addr", addr, "hint", "set console.listen")
			return nil
		}
		if err != nil {
			return fmt.Errorf("listening for the console: %w%s", err, listenHint(addr, err))
		}
		if d.console.addr == nil {
			d.console.addr, _ = ln.Addr().(*net.TCPAddr)
			d.console.tls = !config.Loopback(addr)
		}
		if !config.Loopback(addr) {
			ln = tls.NewListener(ln, d.tlsFor("http/1.1"))
		}
		srv := &http.Server{
			Handler: &d.console, ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 30 * time.Second, MaxHeaderBytes: 32 << 10,
		}
		log := d.log.With("protocol", "console")
		listening.LogHTTPErrors(srv, log)
		listening.LimitHTTP(srv, fitConnections(maxConsoleConnections), log)
		d.admin = append(d.admin, srv)
		go func() {
			if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
				d.fail(fmt.Errorf("serving the console on %s: %w", addr, err))
			}
		}()
	}
	return nil
}

func (d *daemon) consoleLink(by string) (link admin.ConsoleLink, err error) {
	at := d.console.addr
	if at == nil {
		refusal := &admin.Error{Code: http.StatusConflict, Message: "this node serves no console", Hint: "set console.listen to a free address, and restart murderd"}
		if d.console.err != nil {
			refusal.Message += ": " + d.console.err.Error()
		}
		return link, refusal
	}
	scheme, host := "https", at.IP.String()
	switch names := d.cfg.Console.Hostnames; {
	case !d.console.tls:
		scheme, link.Tunnel = "http", fmt.Sprintf("ssh -L %s:%[1]s %s", at, hostname(""))
		if at.IP.Equal(net.IPv4(127, 0, 0, 1)) {
			link.Tunnel = fmt.Sprintf("ssh -L %d:%s %s", at.Port, at, hostname(""))
		}
	case len(names) > 0:
		host = names[0]
	case at.IP.IsUnspecified():
		host = "localhost"
	}
	path, expires := d.console.Link(by)
	link.URL, link.Expires = scheme+"://"+net.JoinHostPort(host, fmt.Sprint(at.Port))+path, expires
	return link, nil
}
