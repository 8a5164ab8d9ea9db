package failover

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/backends/replication"
	"murder/cluster/identity"
)

const (
	// maxAutoLag is how far the replica may have been behind when its backend last responded.
	maxAutoLag = 15 * time.Second
	// maxUnobserved is how long before the outage that response may have been. The leader stores it every ten seconds.
	maxUnobserved = replication.MaxUnobserved
	// quietPeriod follows each failover, of any backend. A series of them points to a common cause, which replicas do not cure.
	quietPeriod = time.Hour
)

// outage is what the leader knows about a backend that does not respond to it, or opens no mailbox.
type outage struct {
	now                     time.Time
	wait                    time.Duration
	coordinators, frontends int // in the cluster
	contacts                []health.Contact
	point                   replication.Point
	lastFailover            time.Time
	// closedSince is set if it responds, but has opened no mailbox since then. Its own replies show that, so no node votes.
	closedSince time.Time
	// replicaClosed is when the replica last had the same fault meanwhile. Shared storage may return for one server after the other.
	replicaClosed time.Time
}

// confirmed returns for how long the backend has been dead, or why it may be alive. A node that reaches it outweighs all others.
func (o outage) confirmed() (time.Duration, error) {
	if !o.closedSince.IsZero() {
		return o.now.Sub(o.closedSince), nil
	}

	votes, longest := map[identity.Role]int{}, map[identity.Role]time.Duration{}
	for _, c := range o.contacts {
		if c.Reached {
			return 0, fmt.Errorf("%s still reaches it", c.Node)
		}
		if c.For >= o.wait {
			votes[c.Role]++
			longest[c.Role] = max(longest[c.Role], c.For)
		}
	}
	if 2*votes[identity.Coordinator] <= o.coordinators || 2*votes[identity.Frontend] < o.frontends {
		return 0, fmt.Errorf("only %d of %d coordinators and %d of %d frontends have been without it for %v",
			votes[identity.Coordinator], o.coordinators, votes[identity.Frontend], o.frontends, o.wait)
	}
	// Frontends may have delivered mail long after the coordinators, and so the relay, had lost the backend.
	return cmp.Or(longest[identity.Frontend], longest[identity.Coordinator]), nil
}

// lag is how far the replica was behind when the backend could last store mail.
//
// Cyrus: no marker overtakes a logged mailbox that does not open (sync_support.c, find_reserve_all and do_mailboxes).
func (o outage) lag() time.Duration {
	return cmp.Or(o.point.Closed, o.closedSince, o.point.Seen).Sub(o.point.Time)
}

// obstacle returns why the backend must not fail over without an operator, or nil.
func (o outage) obstacle() error {
	dead, err := o.confirmed()
	switch p := o.point; {
	case err != nil:
		return err
	case p.Time.IsZero() || o.now.Sub(p.Seen) > dead+maxUnobserved:
		return errors.New("it is not known how far its replica was behind")
	case p.Diverged:
		return errors.New("its replica lacks changes that were not in the sync log")
	case !p.Relayed:
		return errors.New("it does not replicate through the cluster, so it could overwrite its replica when it starts")
	case o.lag() > maxAutoLag:
		return fmt.Errorf("its replica was up to %v behind", o.lag().Round(time.Second))
	case o.now.Sub(o.replicaClosed) < o.wait:
		return fmt.Errorf("its replica's spool has failed too in the last %v, so they may have a common fault", o.wait)
	case o.now.Sub(o.lastFailover) < quietPeriod:
		return fmt.Errorf("a failover was attempted less than an hour ago, at %s", o.lastFailover.Format(time.DateTime+" MST"))
	}
	return nil
}

// wasDown reports whether most of the nodes that have tried a backend do not reach it, or have done so for less than within.
func wasDown(contacts []health.Contact, within time.Duration) bool {
	down := 0
	for _, c := range contacts {
		if !c.Reached || c.For < within {
			down++
		}
	}
	return 2*down > len(contacts)
}
