package daemon

import (
	"context"

	"murder/cluster/backends"
	"murder/internal/backend"
	"murder/internal/config"
	"murder/internal/mbox"
)

// frontendSettings is backendSettings with what the registry needs to describe and to test a new backend.
func (d *daemon) frontendSettings(c *config.Backends) (backends.Settings, error) {
	s, err := backendSettings(c, &d.certs.Inventory)
	s.Default.Network = d.network
	for name, server := range s.Servers {
		server.Network = d.network
		s.Servers[name] = server
	}
	s.Namespace, s.ProbeLMTP = namespace(&d.cfg.Namespace), d.operations.probeLMTP
	s.Adopted = d.cfg.AdoptedInUse()
	for _, svc := range []backend.Service{backend.IMAP, backend.LMTP, backend.POP3, backend.Sieve, backend.NNTP, backend.HTTP} {
		if d.cfg.Listens(svc.String()) {
			s.Services = append(s.Services, svc)
		}
	}
	return s, err
}

// ownKeys lists what an entry sets that the registry can set too.
func ownKeys(b *config.Backend) (keys []string) {
	for key, set := range map[string]bool{
		"host": b.Host != "", "imap": b.IMAP != 0, "lmtp": b.LMTP != 0, "pop3": b.POP3 != 0, "sieve": b.Sieve != 0, "nntp": b.NNTP != 0,
		"http": b.HTTP != 0, "tls": b.TLS != "", "trust": b.Verify != "" || b.CAFile != "" || len(b.Pins) > 0, "weight": b.Weight != 0, "drain": b.Drain,
	} {
		if set {
			keys = append(keys, key)
		}
	}
	return keys
}

// probeLMTP tests delivery to a backend, if this node delivers mail.
func (o *operations) probeLMTP(ctx context.Context, server mbox.Server) error {
	o.mu.Lock()
	srv := o.lmtp
	o.mu.Unlock()
	if srv == nil {
		return nil
	}
	return srv.Probe(ctx, server)
}
