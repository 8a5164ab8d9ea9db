package failover

import (
	"context"
	"fmt"

	"murder/cluster/pairs/replication"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// judge adds whether the backend has a working replica. predecessor is from backends.Unreplicated.
func (s *Status) judge(v *fsm.View, predecessor mbox.Server, jobs map[mbox.Server]*Job) {
	if s.State != StateActive {
		return
	}

	job := jobs[predecessor]
	s.facts = replication.Facts{Backend: mbox.Server(s.Backend), Replica: mbox.Server(s.Replica), Lag: s.Lag, Sync: s.Sync,
		Predecessor: predecessor, PredecessorPair: v.Pair(predecessor), Rejoining: job != nil && job.Kind == kindReturn && !job.Finished}
	r := replication.Judge(s.facts)
	s.Redundancy, s.RedundancyReason = r.State, r.Reason
}

// rejoinFlag completes the advice to return a fenced backend, if it can become its successor's replica.
func rejoinFlag(v *fsm.View, st Status) string {
	if v.Pair(mbox.Server(st.Replica)).State != fsm.PairSingle {
		return ""
	}
	return " --rejoin"
}

// waiveReplica is murderctl backend replica remove for a backend that a failover has left without one.
func (s *Service) waiveReplica(ctx context.Context, v *fsm.View, backend mbox.Server, req Request) (Report, error) {
	if mode := v.SyncMode(backend); mode != fsm.SyncOff {
		return Report{}, outcome.Refuse("%s needs a replica for its synchronous replication (%s). If a single copy of its mail is enough, "+
			"first run murderctl backend replica sync %[1]s off", backend, mode)
	}

	r := Report{Status: statusOf(v, backend, nil), Applied: req.Apply,
		Plan: fmt.Sprintf("%s stays without a replica, and that is no longer reported as a problem. It cannot fail over.", backend)}
	if !req.Apply {
		return r, nil
	}
	s.host.Log.Warn("backend needs no replica", "backend", backend, "by", req.By)
	return r, s.admin.WaiveReplica(ctx, backend)
}
