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
		found[server] = p.From
	}
	return found
}

// WaiveReplica records that servers need no replica despite their past failovers.
func (a Admin) WaiveReplica(ctx context.Context, servers ...mbox.Server) error {
	return a.r.updatePairs(ctx, func(list []pair) []pair {
		for i, p := range list {
			if slices.Contains(servers, p.To) {
				list[i].Waived = p.FailedOver
			}
		}
		return list
	})
}
