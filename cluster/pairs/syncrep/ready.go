package syncrep

import (
	"context"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

var callUnrouted = service.Method[service.None, []string]{Name: "sync-unrouted", Access: service.Coordinators, NotToAgents: true}

// Try returns why synchronous replication would stop a backend's mail, or nil. It runs on a coordinator.
func (s *Service) Try(ctx context.Context, backend mbox.Server) error {
	nodes := service.Survey(ctx, s.host, callUnrouted, nil).Items
	if len(nodes) > 0 {
		return fmt.Errorf("an MTA uses the transport map of %s, which must route this mail through a frontend: "+
			"set socketmap.proxy_transport there, and restart murderd", admin.Few(nodes))
	}

	if err := s.cfg.Barrier(ctx, backend, nil); err != nil {
		return fmt.Errorf("%w. The replica must be current, and replication must use the relay: run murderctl backend check %s", err, admin.ShellWord(backend))
	}
	return nil
}

func (s *Service) listUnrouted(context.Context, identity.Member, service.None) (nodes []string, err error) {
	if s.cfg.Unrouted() {
		nodes = append(nodes, s.host.ID)
	}
	return nodes, nil
}
