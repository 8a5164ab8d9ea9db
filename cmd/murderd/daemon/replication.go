package daemon

import (
	"cmp"
	"crypto/tls"
	"net"
	"time"

	"murder/cluster/backends"
	"murder/cluster/backends/relay"
	"murder/internal/csync"
	"murder/internal/limit"
	"murder/internal/mbox"
	"murder/mupdate"
)

func (d *daemon) relayConfig(registry *backends.Registry) relay.Config {
	return relay.Config{
		Backends: registry,
		Doubt:    d.syncrep.Doubt,
		Timeout:  func() time.Duration { return d.reloaded.Load().Replication.Timeout.Duration },
		Port: func(server mbox.Server) int {
			b := &d.reloaded.Load().Backends
			return cmp.Or(b.Servers[string(server)].CSync, b.Default.CSync, csync.DefaultPort)
		},
		Backend: func(authname string) (mbox.Server, bool) {
			if id, ok := d.identities.Identity(authname); ok && id.Role == mupdate.Backend && len(id.Servers) == 1 {
				return id.Servers[0], true
			}
			return "", false
		},
	}
}

func (d *daemon) openReplication() (*service, error) {
	c := &d.cfg.Replication
	if !d.cfg.Votes() {
		forwarder := d.relay.NewForwarder(c.MaxConnections)
		serve := func(ln net.Listener, _ *tls.Config) error { return forwarder.Serve(ln) }
		return &service{listeners: d.listeners("replication", nil, serve), stop: forwarder.Shutdown}, nil
	}

	// sync_client retries a wrong password every second, which must not lock its server out of MUPDATE.
	failures := limit.NewFailures(d.cfg.Users.Failures, d.cfg.Users.FailureEvery.Duration, failureAddresses)
	srv := d.relay.NewServer(csync.Server{Name: hostname(d.cfg.MUPDATE.ServerName), Auth: d.mupdateMechanisms(failures), TLS: d.tlsFor(),
		AllowPlaintext: c.AllowPlaintext}, c.MaxConnections)
	serve := func(ln net.Listener, _ *tls.Config) error { return srv.Serve(ln) }
	return &service{listeners: d.listeners("replication", nil, serve), stop: srv.Shutdown, listening: d.relay.Listening}, nil
}
