package supervisor

import (
	"time"

	"murder/internal/mbox"
)

// Facts is what the workers have found about one pair. It is a copy from one moment, and what it points to never changes.
type Facts struct {
	Backend mbox.Server
	// OnLeader is false on all other nodes, where the other fields are zero.
	OnLeader bool

	// Lag is the last measurement of the replica, or nil.
	Lag *Lag
	// Sync is zero unless the pair is synchronous.
	Sync Sync
	// StaysOff is what an operator must change before the pair can get the default mode.
	StaysOff error
	// Blocked is why a backend that seems dead has not failed over automatically.
	Blocked error
}

// Sync is what the leader knows about a pair's protection, in addition to the replicated record.
type Sync struct {
	Tested    bool  // a barrier has ended
	Barrier   error // the result of the last one
	Suspended error // why a frontend takes no mail for the pair
	Delay     error // why the last attempt to protect it has failed

	Vouched   uint64 // the last round in which the witness has agreed that the pair is protected
	NoWitness error
	Witnessed time.Time // when the witness last responded

	Verdict *Verdict // while the backend does not respond
}

// Unresponsive reports whether the backend has failed to respond to the leader.
func (f Facts) Unresponsive() bool { return f.Lag != nil && f.Lag.BackendError != "" }
