package supervisor

import (
	"murder/fsm"
	"murder/internal/mbox"
)

// Roles identify a pair. When they change, all its workers start again, and nothing that the old ones have found is kept.
type Roles struct {
	Backend mbox.Server
	// Replica is empty for a synchronous backend without one, and for a backend that has failed over.
	Replica mbox.Server

	endpoint fsm.Endpoint // of the replica; another address can be another host
}

// rolesIn returns the pairs that the leader must attend to, by backend.
func rolesIn(v *fsm.View) map[mbox.Server]Roles {
	all := map[mbox.Server]Roles{}
	for b := range v.RegisteredBackends {
		serves := !b.Standby()
		if serves && b.Sync != fsm.SyncOff || !serves && v.Pair(b.Name).State == fsm.PairFailedOver {
			all[b.Name] = Roles{Backend: b.Name}
		}
	}

	for backend, replica := range v.Replicas { // the backend may be failing over, or unregistered
		all[backend] = Roles{backend, replica, v.Endpoint(replica)}
	}
	return all
}
