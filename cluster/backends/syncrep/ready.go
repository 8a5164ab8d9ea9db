package syncrep

import (
	"context"
	"errors"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const callUnrouted = "sync-unrouted"

// Try returns why synchronous replication would stop a backend's mail, or nil. It runs on a coordinator.
func (s *Service) Try(ctx context.Context, backend mbox.Server) error {
	nodes, _, err := service.Gather[string](ctx, s.host, callUnrouted, nil)
	if err != nil {
		return err
	}
	if len(nodes) > 0 {
		return fmt.Errorf("an MTA uses the transport map of %s, which must route this mail through a frontend: "+
			"set socketmap.proxy_transport there, and restart murderd", admin.Few(nodes))
	}

	if err := s.cfg.Barrier(ctx, backend); err != nil {
		return fmt.Errorf("%w. The replica must be current, and replication must use the relay: run murderctl backend check %s", err, admin.ShellWord(backend))
	}
	return nil
}

// WithReleaseAdvice adds the remedy to cyrusadmin.ErrNoBarriers for a backend's replica. It returns other errors unchanged.
func WithReleaseAdvice(err error, backend mbox.Server) error {
	if !errors.Is(err, cyrusadmin.ErrNoBarriers) {
		return err
	}
	return fmt.Errorf("%w. Upgrade Cyrus there; or if a lost disk may lose the latest mail: murderctl backend replica sync %s off", err, admin.ShellWord(backend))
}

func (s *Service) listUnrouted(context.Context, identity.Member, service.None) (nodes []string, err error) {
	if s.cfg.Unrouted() {
		nodes = append(nodes, s.host.ID)
	}
	return nodes, nil
}
