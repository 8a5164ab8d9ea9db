package main

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"

	"murder/cluster/migration"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/internal/tlsconf"
	"murder/mupdate"
	"murder/mupdate/migrate"
)

// oldMaster prepares the connection to the MUPDATE master of a Cyrus Murder that is being taken over, nil without one.
func oldMaster(c *config.Migration, log *slog.Logger) (*migrate.Master, error) {
	if c.Master == "" {
		return nil, nil
	}
	cfg := migrate.Config{Address: c.Master, User: c.Authname, Mechs: c.Mechs, AllowPlaintext: c.AllowPlaintext, Logger: log}
	var err error
	if cfg.Password, err = secret(c.PasswordFile, c.Password); err != nil {
		return nil, fmt.Errorf("migration.password_file: %w", err)
	}
	if c.TLS == "implicit" {
		cfg.TLSMode, cfg.TLS = mupdate.Implicit, &tls.Config{MinVersion: tls.VersionTLS12}
		if c.CAFile != "" {
			if cfg.TLS.RootCAs, err = tlsconf.LoadCAs(c.CAFile); err != nil {
				return nil, fmt.Errorf("migration.ca_file: %w", err)
			}
		}
	}
	return migrate.New(cfg), nil
}

// migration is what the node has to know of the master of before, nil without one.
func (d *daemon) migration() (*migration.Config, error) {
	m, err := oldMaster(&d.cfg.Migration, d.log)
	if m == nil {
		return nil, err
	}
	c := &migration.Config{Master: d.cfg.Migration.Master, Old: m, Frontends: d.cfg.Migration.Frontends, Hosts: make(map[mbox.Server]string)}
	for name, b := range d.cfg.Backends.Servers {
		if b.Host != "" {
			c.Hosts[mbox.Server(name)] = b.Host
		}
	}
	c.Admits = func(s mbox.Server) bool { return mayWriteFor(d.cfg.MUPDATE.Identities, s) }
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
