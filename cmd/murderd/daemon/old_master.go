package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"murder/cluster/migration"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/mupdate"
	"murder/mupdate/migrate"
)

// oldMaster prepares the connection to the MUPDATE master of a Cyrus Murder that is being taken over, nil without one.
func (d *daemon) oldMaster(c *config.Migration) (*migrate.Master, error) {
	if c.Master == "" {
		return nil, nil
	}
	cfg := migrate.Config{Address: c.Master, User: c.Authname, Mechs: c.Mechs, AllowPlaintext: c.AllowPlaintext, Logger: d.log}
	var err error
	if cfg.Password, err = secret(c.PasswordFile, c.Password); err != nil {
		return nil, fmt.Errorf("migration.password_file: %w", err)
	}
	cfg.Reread = func() (string, error) { return secret(c.PasswordFile, c.Password) }
	if c.TLS == "implicit" {
		trust, err := d.certs.Trust("migration", c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("migration.ca_file: %w", err)
		}
		host, port, err := net.SplitHostPort(c.Master)
		if err != nil {
			host, port = strings.Trim(c.Master, "[]"), mupdate.DefaultPort
		}
		cfg.TLSMode, cfg.TLS = mupdate.Implicit, trust.Client(host)
		trust.RecheckWith(func() {
			if d.needsOldMaster() {
				verifyTunnel(net.JoinHostPort(host, port), trust.Client(host))
			}
		})
	}
	return migrate.New(cfg), nil
}

// needsOldMaster reports whether a migration is under way.
func (d *daemon) needsOldMaster() bool {
	return d.serving.Load() && migration.PhaseOf(d.node.State()).Decides()
}

// verifyTunnel ends a handshake once the certificate has been recorded, so that the old master gets no session.
func verifyTunnel(address string, cfg *tls.Config) {
	verify := cfg.VerifyConnection
	cfg.VerifyConnection = func(state tls.ConnectionState) error { return errors.Join(verify(state), errors.New("only a check")) }
	_, _ = tls.DialWithDialer(&net.Dialer{Timeout: 5 * time.Second}, "tcp", address, cfg) // it always fails
}

// migration is what the node has to know of the master of before, nil without one.
func (d *daemon) migration() (*migration.Config, error) {
	m, err := d.oldMaster(&d.cfg.Migration)
	if m == nil {
		return nil, err
	}
	c := &migration.Config{Master: d.cfg.Migration.Master, Old: m, Frontends: d.cfg.Migration.Frontends}
	c.Hosts = func() map[mbox.Server]string {
		hosts := map[mbox.Server]string{}
		for name, b := range d.current().Backends.Servers {
			if b.Host != "" {
				hosts[mbox.Server(name)] = b.Host
			}
		}
		return hosts
	}
	c.Admits = func(s mbox.Server) bool { return mayWriteFor(d.current().MUPDATE.Identities, s) }
	return c, nil
}

// mayWriteFor reports whether any of some identities may write for a backend.
func mayWriteFor(identities map[string]config.Identity, s mbox.Server) bool {
	for _, id := range identities {
		if id.Role == "admin" || id.Role == "backend" && (len(id.Servers) == 0 || slices.Contains(id.Servers, string(s))) {
			return true
		}
	}
	return false
}
