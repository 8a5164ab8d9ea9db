package daemon

import (
	"cmp"
	"crypto/tls"
	"net"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/relay"
	"murder/internal/csync"
	"murder/internal/limit"
	"murder/internal/mbox"
	"murder/internal/tlsconf"
	"murder/mupdate"
)

func (d *daemon) relayConfig(registry *backends.Registry) relay.Config {
	return relay.Config{
		Backends:      registry,
		CloseBlocking: d.sessions.CloseBlocking,
		Doubt:         d.syncrep.Doubt,
		Timeout:       func() time.Duration { return d.reloaded.Load().Replication.Timeout.Duration },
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

	serverTLS, err := d.relayTLS()
	if err != nil {
		return nil, err
	}

	// sync_client retries a wrong password every second, which must not lock its server out of MUPDATE.
	failures := limit.NewFailures(d.cfg.Users.Failures, d.cfg.Users.FailureEvery.Duration, failureAddresses)
	srv := d.relay.NewServer(csync.Server{Name: hostname(d.cfg.MUPDATE.ServerName), Auth: d.mupdateMechanisms(failures), TLS: serverTLS,
		AllowPlaintext: c.AllowPlaintext}, c.MaxConnections)
	srv.ServeAgents()
	serve := func(ln net.Listener, _ *tls.Config) error { return srv.Serve(ln) }
	return &service{listeners: d.listeners("replication", nil, serve), stop: srv.Shutdown, listening: d.relay.Listening}, nil
}

// relayTLS generates a certificate if the node has none. Cyrus accepts any (tls.c, tls_init_clientengine: SSL_VERIFY_NONE).
func (d *daemon) relayTLS() (*tls.Config, error) {
	if own := d.tlsFor(); own != nil || d.cfg.Replication.AllowPlaintext {
		return own, nil
	}

	cert, key, err := tlsconf.SelfSignedFor(10, hostname(d.cfg.MUPDATE.ServerName))
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	oldest, err := tlsconf.ParseVersion(d.cfg.TLS.MinVersion)
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: oldest}, err
}
