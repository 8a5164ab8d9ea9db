package daemon

import (
	"fmt"
	"maps"
	"slices"

	"murder/cluster/backends"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/internal/network"
	"murder/internal/tlsconf"
)

// adminSettings says how this node reaches backends as an administrator. Only a coordinator has an identity.
func adminSettings(cfg *config.Config, on *network.Network) backends.AdminSettings {
	s := backends.AdminSettings{Namespace: namespace(&cfg.Namespace),
		Named: slices.Concat(servers(slices.Collect(maps.Keys(cfg.Backends.Servers))), authorizedBackends(&cfg.MUPDATE))}
	if cfg.Votes() {
		s.Authname = cfg.Move.Authname
	}
	s.Resolve = func(v *fsm.View, server mbox.Server) (backend.Settings, error) {
		settings, err := addressOf(cfg, v, server)
		if err != nil {
			return settings, err
		}
		settings.Network = on
		// A client certificate stands for the frontends' identity.
		settings.Authname, settings.Certificate, settings.Mechs = cfg.Move.Authname, nil, nil
		if settings.Password, err = secret(cfg.Move.PasswordFile, cfg.Move.Password); err != nil {
			return settings, fmt.Errorf("move.password_file: %w", err)
		}
		return settings, nil
	}
	return s
}

// addressOf returns the settings of a backend without the frontends' secrets, which a coordinator may be unable to read.
func addressOf(cfg *config.Config, v *fsm.View, server mbox.Server) (backend.Settings, error) {
	public := func(b config.Backend) config.Backend {
		b.PasswordFile, b.Password, b.CertFile, b.KeyFile = "", "", "", ""
		return b
	}
	one := config.Backends{Default: public(cfg.Backends.Default), Servers: map[string]config.Backend{}}
	for name, b := range cfg.Backends.Servers {
		if v.CurrentName(mbox.Server(name)) == v.CurrentName(server) {
			one.Servers[name] = public(b)
		}
	}
	local, err := backendSettings(&one, new(tlsconf.Inventory))
	if err != nil {
		return backend.Settings{}, err
	}
	return local.Resolve(v, server), nil
}
