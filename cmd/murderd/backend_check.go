package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/backends"
	"murder/cluster/checkup"
	clusterservice "murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// registerBackendServices adds the backend checks, and the commands that the leader runs for frontends.
func (d *daemon) registerBackendServices(h *clusterservice.Host) {
	dialer := func() cyrusadmin.Dialer { return d.guardedAdminDialer(h) }
	d.delegate.Register(h, namespace(&d.cfg.Namespace), dialer)
	d.checkup.Register(h, checkup.Config{Frontend: d.checkedFrontend, Admin: dialer, Logins: d.operations.logins,
		Names: func() []mbox.Server {
			if !d.opened.Load() {
				return nil
			}
			return slices.DeleteFunc(slices.Concat(d.node.Backends().Names(backends.InUse), d.namedBackends(h)), h.State().Fenced)
		}})
}

// namedBackends are those that an operator has named, in this node's configuration or in the registry.
func (d *daemon) namedBackends(h *clusterservice.Host) []mbox.Server {
	cfg := d.backendAdmin.cfg.Load()
	names := slices.Concat(servers(slices.Collect(maps.Keys(cfg.Backends.Servers))), authorizedBackends(&cfg.MUPDATE))
	for b := range h.State().RegisteredBackends {
		names = append(names, b.Name)
	}
	return names
}

// guardedAdminDialer is for work that a frontend can request. A frontend can write any host into the map, so the
// administrator's password goes only to named backends.
func (d *daemon) guardedAdminDialer(h *clusterservice.Host) cyrusadmin.Dialer {
	if !d.opened.Load() {
		return cyrusadmin.Dialer{}
	}
	dialer := d.adminDialer()
	settings := dialer.Settings
	dialer.Settings = func(server mbox.Server) (backend.Settings, error) {
		if !slices.Contains(d.namedBackends(h), server) {
			return backend.Settings{}, fmt.Errorf("%s is not registered, and not named in this coordinator's configuration: murderctl backend add %[1]s", server)
		}
		return settings(server)
	}
	return dialer
}

// checkedFrontend returns what the checks need of a frontend, or nil unless this node is serving as one.
func (d *daemon) checkedFrontend() *checkup.Frontend {
	if !d.serving.Load() || !d.cfg.Serves() {
		return nil
	}
	f := &checkup.Frontend{Backends: d.backends, Namespace: namespace(&d.cfg.Namespace), Own: d.own.listens,
		Watch: d.cfg.IMAP.ProbeInterval.Duration >= 0}
	for _, svc := range []backend.Service{backend.IMAP, backend.LMTP, backend.Sieve, backend.POP3} {
		if d.cfg.Listens(svc.String()) {
			f.Services = append(f.Services, svc)
		}
	}
	f.Admins = slices.DeleteFunc(d.sameNames(d.cfg.Users.Admins), func(name string) bool { return strings.HasPrefix(name, "group:") })
	// Cyrus's usual administrator is only a guess, and a backend with autocreate would give a wrong guess an inbox.
	if !d.cfg.IMAP.Autocreate && d.cfg.LMTP.UnknownBackend == "" && !slices.Contains(f.Admins, "cyrus") {
		f.Admins = append(f.Admins, "cyrus")
	}
	return f
}

// logins are the last logins of backends at this node's MUPDATE server.
func (o *operations) logins() (list []checkup.Login) {
	o.mu.Lock()
	srv := o.mupdate
	o.mu.Unlock()
	if srv == nil {
		return nil
	}
	for _, l := range srv.Logins() {
		list = append(list, checkup.Login{Peer: l.Peer, Identity: l.Identity, Known: l.Known, Servers: l.Servers, Refusal: l.Refusal, Age: time.Since(l.At)})
	}
	return list
}
