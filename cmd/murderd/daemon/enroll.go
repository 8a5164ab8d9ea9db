package daemon

import (
	"fmt"
	"time"

	"murder/cluster/backends"
	"murder/cluster/backends/enroll"
	"murder/cluster/pairs/pairoptions"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

func (d *daemon) enrollConfig(registry *backends.Registry) enroll.Config {
	relay := d.relayConfig(registry)
	return enroll.Config{
		Backends: registry, Pairs: &d.failover, Logins: d.backendLogins, SMTPHost: pairoptions.SMTPHost,
		Agent:       func() map[string]string { return d.reloaded.Load().SharedWithAgents() },
		Replication: func(server mbox.Server) (int, time.Duration) { return relay.Port(server), relay.Timeout() },
	}
}

func (d *daemon) backendLogins(server mbox.Server) (proxy, admin cyrusconf.Login, err error) {
	cfg := d.reloaded.Load()
	settings, own := cfg.Backends.Default, cfg.Backends.Servers[string(server)]
	inherit(&settings, &own)
	proxy.Name, admin.Name = settings.Authname, cfg.Move.Authname

	proxy.Password, err = secret(settings.PasswordFile, settings.Password)
	if err != nil {
		return proxy, admin, fmt.Errorf("backends.default.password_file: %w", err)
	}
	admin.Password, err = secret(cfg.Move.PasswordFile, cfg.Move.Password)
	if err != nil {
		return proxy, admin, fmt.Errorf("move.password_file: %w", err)
	}
	return proxy, admin, nil
}
