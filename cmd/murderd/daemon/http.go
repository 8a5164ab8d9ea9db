package daemon

import (
	httpproxy "murder/proxy/http"
	"murder/proxy/login"
)

func (d *daemon) openHTTP(f frontend) (*service, error) {
	c := &d.cfg.HTTP
	cert := d.tlsFor("http/1.1")
	limits := login.Limits{Connections: c.MaxConnections, PerAddress: c.MaxPerAddress, PerUser: c.MaxPerUser, Idle: c.IdleTimeout.Duration}
	cfg, err := d.loginConfig(f.auth, limits, cert, c.Proxies)
	if err != nil {
		return nil, err
	}
	srv, err := httpproxy.New(cfg)
	if err != nil {
		return nil, err
	}
	if c.Anonymous {
		srv.AllowAnonymous()
	}
	return &service{
		listeners: d.listeners("http", cert, srv.Serve), stop: srv.Shutdown, dismiss: srv.Dismiss,
		sessions: loginSessions("http", srv), occupants: srv.Occupants,
	}, nil
}
