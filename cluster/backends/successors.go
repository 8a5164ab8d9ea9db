package backends

import (
	"context"
	"slices"

	"murder/fsm"
	"murder/internal/mbox"
)

// Unreplicated maps each backend that a failover has left without a replica to the server that it replaced.
func Unreplicated(v *fsm.View) map[mbox.Server]mbox.Server {
	latest := map[mbox.Server]pair{} // the last failover from or to each server
	for _, p := range pairs(v) {
		for _, server := range []mbox.Server{p.From, p.To} {
			if p.FailedOver > latest[server].FailedOver {
				latest[server] = p
			}
		}
	}

	found := map[mbox.Server]mbox.Server{}
	for server, p := range latest {
		if server != p.To || p.Waived == p.FailedOver || v.Pair(server).State != fsm.PairSingle || v.Server(server).Active == 0 {
			continue
		}
		// Earlier versions store no waiver, so there the need ends with the old server's fence.
		if v.ClusterVersion() >= fsm.Version6 || v.Pair(p.From).Replacement() == server {
			found[server] = p.From
		}
	}
	return found
}

// WaiveReplica records that servers need no replica despite their past failovers. It does nothing before cluster version 6.
func (a Admin) WaiveReplica(ctx context.Context, servers ...mbox.Server) error {
	if a.r.host.State().ClusterVersion() < fsm.Version6 {
		return nil
	}
	return a.r.updatePairs(ctx, func(list []pair) []pair {
		for i, p := range list {
			if slices.Contains(servers, p.To) {
				list[i].Waived = p.FailedOver
			}
		}
		return list
	})
}
