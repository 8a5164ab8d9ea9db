package failover

import (
	"context"
	"fmt"

	"murder/cluster/pairs/pairstatus"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// waiveReplica is murderctl backend replica remove for a backend that a failover has left without one.
func (s *Service) waiveReplica(ctx context.Context, v *fsm.View, backend mbox.Server, req Request) (Report, error) {
	if mode := v.SyncMode(backend); mode != fsm.SyncOff {
		return Report{}, outcome.Refuse("%s needs a replica for its synchronous replication (%s). If a single copy of its mail is enough, "+
			"first run murderctl backend replica sync %[1]s off", backend, mode)
	}

	r := Report{Status: pairstatus.Of(v, backend, nil), Applied: req.Apply,
		Plan: fmt.Sprintf("%s stays without a replica, and that is no longer reported as a problem. It cannot fail over.", backend)}
	if !req.Apply {
		return r, nil
	}
	s.host.Log.Warn("backend needs no replica", "backend", backend, "by", req.By)
	return r, s.admin.WaiveReplica(ctx, backend)
}
