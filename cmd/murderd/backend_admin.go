package main

import (
	"fmt"
	"sync/atomic"

	"murder/internal/backend"
	"murder/internal/config"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// backendAdmin is how this node reaches backends as an administrator. It follows reloads of the configuration.
type backendAdmin struct{ cfg atomic.Pointer[config.Config] }

// adminDialer returns a dialer with the current settings. Only a coordinator's has an identity.
func (d *daemon) adminDialer() cyrusadmin.Dialer {
	cfg := d.backendAdmin.cfg.Load()
	dialer := cyrusadmin.Dialer{Namespace: namespace(&cfg.Namespace)}
	if cfg.Votes() {
		dialer.Authname = cfg.Move.Authname
	}
	dialer.Settings = func(server mbox.Server) (backend.Settings, error) {
		settings, err := d.addressOf(cfg, server)
		if err != nil {
			return settings, err
		}
		// A client certificate stands for the frontends' identity.
		settings.Authname, settings.Certificate, settings.Mechs = cfg.Move.Authname, nil, nil
		settings.Fenced = d.node.State().LockedOut(server) // the copies on one that has returned may be discarded
		if settings.Password, err = secret(cfg.Move.PasswordFile, cfg.Move.Password); err != nil {
			return settings, fmt.Errorf("move.password_file: %w", err)
		}
		return settings, nil
	}
	return dialer
}

// addressOf returns the settings of a backend without the frontends' secrets, which a coordinator may be unable to read.
func (d *daemon) addressOf(cfg *config.Config, server mbox.Server) (backend.Settings, error) {
	public := func(b config.Backend) config.Backend {
		b.PasswordFile, b.Password, b.CertFile, b.KeyFile = "", "", "", ""
		return b
	}
	one := config.Backends{Default: public(cfg.Backends.Default), Servers: map[string]config.Backend{}}
	v := d.node.State()
	for name, b := range cfg.Backends.Servers {
		if v.CurrentName(mbox.Server(name)) == v.CurrentName(server) {
			one.Servers[name] = public(b)
		}
	}
	local, err := backendSettings(&one)
	if err != nil {
		return backend.Settings{}, err
	}
	return local.Resolve(v, server), nil
}
