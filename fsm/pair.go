package fsm

import "murder/internal/mbox"

// PairState is a server's role in a pair of a backend and its replica. docs/design/architecture.md shows the transitions.
type PairState uint8

// The states of a server. They are derived from the registry, and never stored.
const (
	PairSingle      PairState = iota // it serves users, and has no partner
	PairActive                       // it serves users, and the partner is its replica
	PairReplica                      // it has copies of the partner's mailboxes, and takes them over while the partner is failing over
	PairFailingOver                  // it is fenced, and the partner is still its replica
	PairFailedOver                   // it is fenced, and the partner has replaced it
	PairReturned                     // it has failed over, and may run again so that its unreplicated mail can be recovered
)

func (s PairState) String() string {
	return [...]string{"single", "active", "replica", "failing over", "failed over", "returned"}[s]
}

// Pair is one server's side of a pair. After a failover only the old backend names a partner: its successor is single.
type Pair struct {
	State   PairState
	Partner mbox.Server
}

// Fenced reports whether a failover has taken the server out of service.
func (p Pair) Fenced() bool { return p.State == PairFailingOver || p.Replaced() }

// Replaced reports whether the server's failover has completed.
func (p Pair) Replaced() bool { return p.State == PairFailedOver || p.State == PairReturned }

// Replica returns the server's replica, also during a failover, or "". Replication is allowed only in PairActive.
func (p Pair) Replica() mbox.Server {
	return p.partnerIf(p.State == PairActive || p.State == PairFailingOver)
}

// Primary returns the backend whose replica the server is, or "".
func (p Pair) Primary() mbox.Server { return p.partnerIf(p.State == PairReplica) }

// Replacement returns the server that takes or has taken the place of a fenced one, or "".
func (p Pair) Replacement() mbox.Server { return p.partnerIf(p.Fenced()) }

func (p Pair) partnerIf(applies bool) mbox.Server {
	if !applies {
		return ""
	}
	return p.Partner
}

// Pair returns a server's state and partner. It may scan the registry, so per-request code uses Fenced and Standby.
func (v *View) Pair(server mbox.Server) Pair {
	if p, ok := standbyPair(server, v.backends.Get); ok {
		return p
	}

	for primary, replica := range v.Replicas {
		if primary == server {
			return Pair{PairActive, replica}
		}
	}
	return Pair{}
}

// Replicas walks the servers in PairReplica by name, each with its backend. That backend may be failing over, or unregistered.
func (v *View) Replicas(yield func(primary, replica mbox.Server) bool) {
	v.backends.Scan(func(name mbox.Server, b *Backend) bool {
		return b.ReplicaOf == "" || b.Fence != Unfenced || yield(b.ReplicaOf, name)
	})
}

// backendLookup reads the registry of a View or of the Machine.
type backendLookup func(mbox.Server) (*Backend, bool)

// standbyPair is View.Pair for a replica or a fenced server. It reports false for any other.
func standbyPair(server mbox.Server, lookup backendLookup) (Pair, bool) {
	b, registered := lookup(server)
	if !registered || !b.Standby() {
		return Pair{}, false
	}
	if b.Fence == Unfenced {
		return Pair{PairReplica, b.ReplicaOf}, true
	}

	successor, registered := lookup(b.Successor)
	switch {
	case registered && successor.ReplicaOf == server:
		return Pair{PairFailingOver, b.Successor}, true
	case b.Fence == Returned:
		return Pair{PairReturned, b.Successor}, true
	}
	return Pair{PairFailedOver, b.Successor}, true
}
