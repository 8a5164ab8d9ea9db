package decide

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/backends"
	"murder/cluster/backends/health"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// maxAutoLag is how far a replica without a record may have been behind when its backend last responded.
	maxAutoLag = 15 * time.Second
	// quietPeriod follows each failover of an asynchronous pair. A second one points to a cause that the other server does not cure.
	quietPeriod = time.Hour
	// maxFailovers is how often a synchronous pair fails over automatically within quietPeriod. It loses no mail, but ends sessions.
	maxFailovers = 3
	// DecisionLife is how long the leader's decision holds. After that, the backend may have run again and left its replica behind.
	// It is also the least time between two decisions about a pair.
	DecisionLife = time.Minute
)

// Witnesses is what the nodes say about a backend.
type Witnesses struct {
	Contacts []health.Contact
	// Unheard are the frontends that cannot be asked, and may be running. A dead host looks the same as one that is cut off together
	// with the backend, and still stores mail there.
	Unheard []string
}

// objection returns why the backend may be in use, or nil. A node that reaches it outweighs all others. With a record, an
// unheard frontend does not matter, because it can acknowledge no mail after the failover.
func (w Witnesses) objection(recorded bool) error {
	for _, c := range w.Contacts {
		if c.Reached {
			return fmt.Errorf("%s still reaches it", c.Node)
		}
	}
	if len(w.Unheard) > 0 && !recorded {
		return fmt.Errorf("frontend %s does not respond, and may still reach it", strings.Join(w.Unheard, ", "))
	}
	return nil
}

// Attempts are the times of the latest failovers from or to either server of a pair.
type Attempts struct {
	tried     time.Time   // with or without success
	failed    time.Time   // so that a fence program that fails is not run again and again
	canceled  time.Time   // before the fence
	automatic []time.Time // all that were not canceled, oldest first
}

// Pause returns until when the pair does not fail over automatically, and why.
func (a Attempts) Pause(recorded bool) (until time.Time, why string) {
	last := a.tried
	if recorded {
		last = a.failed
	}
	if n := len(a.automatic); n >= maxFailovers && a.automatic[n-maxFailovers].After(last) {
		return a.automatic[n-maxFailovers].Add(quietPeriod), fmt.Sprintf("this pair has failed over %d times in the last hour", maxFailovers)
	}
	return last.Add(quietPeriod), "a failover of this pair was attempted less than an hour ago, at " + last.Format(time.DateTime+" MST")
}

// LastAttempts reads only replicated state, so every leader gets the same result.
func LastAttempts(v *fsm.View, pair ...mbox.Server) Attempts {
	var tried, failed, canceled int64
	var automatic []time.Time
	for _, server := range pair {
		tried = max(tried, pairjob.RecordOf(v, server).FencedAt)
	}

	for j, p := range pairjob.All(v) {
		switch {
		case j.Kind != pairjob.KindFailover, !slices.Contains(pair, p.Backend) && !slices.Contains(pair, p.Replica):
		case j.Items[fsm.ItemAborted] > 0:
			canceled = max(canceled, j.Created)
		default:
			tried = max(tried, j.Created)
			if j.Items[fsm.ItemFailed] > 0 {
				failed = max(failed, j.Created)
			}
			if p.Automatic {
				automatic = append(automatic, time.Unix(j.Created, 0))
			}
		}
	}
	return Attempts{time.Unix(tried, 0), time.Unix(failed, 0), time.Unix(canceled, 0), automatic}
}

// Progress is what is stored about how far a replica has come. replication.Point explains the fields.
type Progress struct {
	Time, Seen, Closed time.Time
	Relayed, Diverged  bool
	// MaxUnobserved is how long before an outage Seen may be, because it is not stored after each response.
	MaxUnobserved time.Duration
}

// Outage is what the leader knows about a backend that does not respond to it, or opens no mailbox.
type Outage struct {
	Witnesses
	Now                     time.Time
	Wait                    time.Duration
	coordinators, frontends int // in the cluster
	Replica                 mbox.Server
	ReplicaContacts         []health.Contact
	Progress                Progress
	Last                    Attempts
	// serving are the nodes that serve clients, whatever their role.
	serving []string
	// Alive is the result of the test during the wait, or nil if there was none.
	Alive *Liveness
	// Unprotected is why a synchronous replica may lack acknowledged mail, however small its lag.
	Unprotected error
	// Recorded is set for a synchronous pair with a record. That decides, and its lag does not matter.
	Recorded bool
	// ClosedSince is set if it responds, but has opened no mailbox since then. Its own replies show that, so no node votes.
	ClosedSince time.Time
	// ReplicaClosed is when the replica last had the same fault meanwhile. Shared storage may return for one server after the other.
	ReplicaClosed time.Time
}

// Confirmed returns for how long the backend has been dead, or why it may be alive.
func (o Outage) Confirmed() (time.Duration, error) {
	if !o.ClosedSince.IsZero() {
		return o.Now.Sub(o.ClosedSince), nil
	}
	if err := o.objection(o.Recorded); err != nil {
		return 0, err
	}

	votes, longest := map[identity.Role]int{}, map[identity.Role]time.Duration{}
	responding := map[identity.Role]int{}
	for _, c := range o.Contacts {
		responding[c.Role]++
		if c.For >= o.Wait {
			votes[c.Role]++
			longest[c.Role] = max(longest[c.Role], c.For)
		}
	}
	serves := func(c health.Contact) bool { return slices.Contains(o.serving, c.Node) }
	if o.Recorded && len(o.serving) > 0 && !slices.ContainsFunc(o.Contacts, serves) {
		return 0, errors.New("no frontend responds, so all users may still be using it")
	}
	if o.Recorded { // a lost zone may have had most of them
		o.frontends = responding[identity.Frontend]
	}
	if 2*votes[identity.Coordinator] <= o.coordinators || 2*votes[identity.Frontend] < o.frontends {
		return 0, fmt.Errorf("only %d of %d coordinators and %d of %d frontends have been without it for %v",
			votes[identity.Coordinator], o.coordinators, votes[identity.Frontend], o.frontends, o.Wait)
	}
	// Frontends may have delivered mail long after the coordinators, and so the relay, had lost the backend.
	return cmp.Or(longest[identity.Frontend], longest[identity.Coordinator]), nil
}

// lag is how far the replica was behind when the backend could last store mail.
//
// Cyrus: no marker overtakes a logged mailbox that does not open (sync_support.c, find_reserve_all and do_mailboxes).
func (o Outage) lag() time.Duration {
	return cmp.Or(o.Progress.Closed, o.ClosedSince, o.Progress.Seen).Sub(o.Progress.Time)
}

// Obstacle returns why the backend must not fail over without an operator, or nil.
func (o Outage) Obstacle() error {
	dead, err := o.Confirmed()
	pausedUntil, whyPaused := o.Last.Pause(o.Recorded)
	switch p := o.Progress; {
	case err != nil:
		return err
	case o.Unprotected != nil:
		return o.Unprotected
	case !o.Recorded && (p.Time.IsZero() || o.Now.Sub(p.Seen) > dead+p.MaxUnobserved):
		return errors.New("it is not known how far its replica was behind")
	case !o.Recorded && p.Diverged:
		return errors.New("its replica lacks changes that were not in the sync log")
	case !p.Relayed:
		return errors.New("it does not replicate through the cluster, so it could overwrite its replica when it starts")
	case !o.Recorded && o.lag() > maxAutoLag:
		return fmt.Errorf("its replica was up to %v behind", o.lag().Round(time.Second))
	case o.Now.Sub(o.ReplicaClosed) < o.Wait:
		return fmt.Errorf("its replica's spool has failed too in the last %v, so they may have a common fault", o.Wait)
	case o.Now.Before(pausedUntil):
		return errors.New(whyPaused)
	case o.Now.Sub(o.Last.canceled) < DecisionLife:
		return errors.New("its last failover was canceled less than a minute ago")
	case wasDown(o.ReplicaContacts, 0):
		return fmt.Errorf("%s is down too", o.Replica)
	case wasDown(o.ReplicaContacts, o.Wait): // as after a power cut
		return fmt.Errorf("%s has been up for less than %v, so this one may still be starting", o.Replica, o.Wait)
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

// CountNodes adds the cluster's nodes.
func (o *Outage) CountNodes(v *fsm.View) {
	for n := range v.Nodes {
		if backends.ServesClients(n) {
			o.serving = append(o.serving, n.ID)
		}
		switch n.Role {
		case fsm.RoleCoordinator:
			o.coordinators++
		case fsm.RoleFrontend:
			o.frontends++
		}
	}
}
