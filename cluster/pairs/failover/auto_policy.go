package failover

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// maxAutoLag is how far a replica without a record may have been behind when its backend last responded.
	maxAutoLag = 15 * time.Second
	// maxUnobserved is how long before the outage that response may have been. The leader stores it every ten seconds.
	maxUnobserved = replication.MaxUnobserved
	// quietPeriod follows each failover of an asynchronous pair. A second one points to a cause that the other server does not cure.
	quietPeriod = time.Hour
	// maxFailovers is how often a synchronous pair fails over automatically within quietPeriod. It loses no mail, but ends sessions.
	maxFailovers = 3
	// decisionLife is how long the leader's decision holds. After that, the backend may have run again and left its replica behind.
	// It is also the least time between two decisions about a pair.
	decisionLife = time.Minute
)

// witnesses is what the nodes say about a backend.
type witnesses struct {
	contacts []health.Contact
	// unheard are the frontends that cannot be asked, and may be running. A dead host looks the same as one that is cut off together
	// with the backend, and still stores mail there.
	unheard []string
}

// objection returns why the backend may be in use, or nil. A node that reaches it outweighs all others. With a record, an
// unheard frontend does not matter, because it can acknowledge no mail after the failover.
func (w witnesses) objection(recorded bool) error {
	for _, c := range w.contacts {
		if c.Reached {
			return fmt.Errorf("%s still reaches it", c.Node)
		}
	}
	if len(w.unheard) > 0 && !recorded {
		return fmt.Errorf("frontend %s does not respond, and may still reach it", strings.Join(w.unheard, ", "))
	}
	return nil
}

// attempts are the times of the latest failovers from or to either server of a pair.
type attempts struct {
	tried     time.Time   // with or without success
	failed    time.Time   // so that a fence program that fails is not run again and again
	canceled  time.Time   // before the fence
	automatic []time.Time // all that were not canceled, oldest first
}

// pause returns until when the pair does not fail over automatically, and why.
func (a attempts) pause(recorded bool) (until time.Time, why string) {
	last := a.tried
	if recorded {
		last = a.failed
	}
	if n := len(a.automatic); n >= maxFailovers && a.automatic[n-maxFailovers].After(last) {
		return a.automatic[n-maxFailovers].Add(quietPeriod), fmt.Sprintf("this pair has failed over %d times in the last hour", maxFailovers)
	}
	return last.Add(quietPeriod), "a failover of this pair was attempted less than an hour ago, at " + last.Format(time.DateTime+" MST")
}

// lastAttempts reads only replicated state, so every leader gets the same result.
func lastAttempts(v *fsm.View, pair ...mbox.Server) attempts {
	var tried, failed, canceled int64
	var automatic []time.Time
	for _, server := range pair {
		tried = max(tried, recordOf(v, server).FencedAt)
	}

	for j := range v.Jobs {
		if j.Kind != kindFailover || !submitted(j) {
			continue
		}
		var p params
		err := json.Unmarshal([]byte(j.Params), &p)
		switch {
		case err != nil, !slices.Contains(pair, p.Backend) && !slices.Contains(pair, p.Replica):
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
	return attempts{time.Unix(tried, 0), time.Unix(failed, 0), time.Unix(canceled, 0), automatic}
}

// outage is what the leader knows about a backend that does not respond to it, or opens no mailbox.
type outage struct {
	witnesses
	now                     time.Time
	wait                    time.Duration
	coordinators, frontends int // in the cluster
	replica                 mbox.Server
	replicaContacts         []health.Contact
	point                   replication.Point
	last                    attempts
	// serving are the nodes that serve clients, whatever their role.
	serving []string
	// alive is the result of the test during the wait, or nil if there was none.
	alive *liveness
	// unprotected is why a synchronous replica may lack acknowledged mail, however small its lag.
	unprotected error
	// recorded is set for a synchronous pair with a record. That decides, and its lag does not matter.
	recorded bool
	// closedSince is set if it responds, but has opened no mailbox since then. Its own replies show that, so no node votes.
	closedSince time.Time
	// replicaClosed is when the replica last had the same fault meanwhile. Shared storage may return for one server after the other.
	replicaClosed time.Time
}

// confirmed returns for how long the backend has been dead, or why it may be alive.
func (o outage) confirmed() (time.Duration, error) {
	if !o.closedSince.IsZero() {
		return o.now.Sub(o.closedSince), nil
	}
	if err := o.objection(o.recorded); err != nil {
		return 0, err
	}

	votes, longest := map[identity.Role]int{}, map[identity.Role]time.Duration{}
	responding := map[identity.Role]int{}
	for _, c := range o.contacts {
		responding[c.Role]++
		if c.For >= o.wait {
			votes[c.Role]++
			longest[c.Role] = max(longest[c.Role], c.For)
		}
	}
	serves := func(c health.Contact) bool { return slices.Contains(o.serving, c.Node) }
	if o.recorded && len(o.serving) > 0 && !slices.ContainsFunc(o.contacts, serves) {
		return 0, errors.New("no frontend responds, so all users may still be using it")
	}
	if o.recorded { // a lost zone may have had most of them
		o.frontends = responding[identity.Frontend]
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
	pausedUntil, whyPaused := o.last.pause(o.recorded)
	switch p := o.point; {
	case err != nil:
		return err
	case o.unprotected != nil:
		return o.unprotected
	case !o.recorded && (p.Time.IsZero() || o.now.Sub(p.Seen) > dead+maxUnobserved):
		return errors.New("it is not known how far its replica was behind")
	case !o.recorded && p.Diverged:
		return errors.New("its replica lacks changes that were not in the sync log")
	case !p.Relayed:
		return errors.New("it does not replicate through the cluster, so it could overwrite its replica when it starts")
	case !o.recorded && o.lag() > maxAutoLag:
		return fmt.Errorf("its replica was up to %v behind", o.lag().Round(time.Second))
	case o.now.Sub(o.replicaClosed) < o.wait:
		return fmt.Errorf("its replica's spool has failed too in the last %v, so they may have a common fault", o.wait)
	case o.now.Before(pausedUntil):
		return errors.New(whyPaused)
	case o.now.Sub(o.last.canceled) < decisionLife:
		return errors.New("its last failover was canceled less than a minute ago")
	case wasDown(o.replicaContacts, 0):
		return fmt.Errorf("%s is down too", o.replica)
	case wasDown(o.replicaContacts, o.wait): // as after a power cut
		return fmt.Errorf("%s has been up for less than %v, so this one may still be starting", o.replica, o.wait)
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

// lastLook is what the worker of an automatic failover finds just before it powers the backend off.
type lastLook struct {
	witnesses
	backend, replica liveness
	opensNothing     bool          // the backend greets, but opens no mailbox
	age              time.Duration // of the leader's decision
}

// obstacle returns why the backend must not be powered off now, or nil. With cancel, the failover ends. Otherwise it waits,
// because the backend is fenced, and an earlier worker may have powered it off.
func (l lastLook) obstacle(v *fsm.View) (cancel bool, why error) {
	backend, replica := l.backend.server, l.replica.server
	fenced, inUse := v.Fenced(backend), l.objection(isRecorded(v, backend))
	switch {
	case v.Pair(backend).Replica() != replica || v.Fenced(replica):
		return true, fmt.Errorf("%s is no longer its replica", replica)
	case autoWait(v, backend, replica) == 0:
		return true, errors.New("automatic failover was turned off")
	case l.backend.greets() && !l.opensNothing:
		return true, fmt.Errorf("the backend responds again, to %s", l.backend.node)
	case !fenced && l.age > decisionLife:
		return true, errors.New("it could not start within a minute, so the leader decides again")
	case !l.replica.greets():
		return !fenced, fmt.Errorf("its replica %s does not respond", replica)
	case !l.opensNothing && inUse != nil:
		return !fenced, inUse
	}
	return false, nil
}
