package pairhistory

import (
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
)

// sample returns a history of one minute for each server that has a pair's users.
func sample(now time.Time, owner ownerFunc, statuses []pairstatus.Status) (list []admin.PairHistory) {
	for _, s := range statuses {
		if owner(s.Backend) == s.Backend {
			list = append(list, admin.PairHistory{Backend: s.Backend, Start: now.Truncate(time.Minute),
				States: []admin.PairState{stateOf(s)}, LagSeconds: []int32{lagOf(s.Lag)}})
		}
	}
	return list
}

func stateOf(s pairstatus.Status) admin.PairState {
	switch {
	case s.State != pairstatus.StateActive, s.Lag != nil && s.Lag.BackendError != "":
		return admin.PairUnreachable
	case s.Redundancy == replication.RedundancyMeasuring: // a new leader has no verdict yet
		return admin.PairUnknown
	case s.Deferring:
		return admin.PairDeferring
	case s.LacksReplica():
		return admin.PairNoReplica
	case s.Protected:
		return admin.PairProtected
	case s.Sync != fsm.SyncOff:
		return admin.PairUnprotected
	case s.Redundancy == replication.RedundancyOK:
		return admin.PairAsynchronous
	}
	return admin.PairUnknown
}

func lagOf(lag *supervisor.Lag) int32 {
	if lag == nil || !lag.Known() || lag.BackendError != "" || lag.ReplicaError != "" {
		return admin.LagUnknown
	}
	return int32(min(lag.Seconds, maxSeconds))
}
