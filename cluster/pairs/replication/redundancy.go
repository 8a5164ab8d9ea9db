package replication

import (
	"cmp"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/mbox"
)

// The values of Redundancy.State.
const (
	RedundancyOK        = "ok"
	RedundancyMeasuring = "measuring"
	RedundancyLost      = "lost"
)

const (
	tolerableLag = 5 * time.Minute
	// measuringGrace is how long a missing or old point is excused after a start or an outage. It outlasts a pause of the comparison.
	measuringGrace = roundLimit + 15*time.Second
)

// Situation is what decides whether a backend that serves users has a working replica.
type Situation struct {
	Backend, Replica mbox.Server
	Lag              *supervisor.Lag // nil until the leader has tried the servers
	Sync             fsm.SyncMode

	// Predecessor is the server whose failover has left the backend without a replica, and PredecessorPair its role now.
	Predecessor     mbox.Server
	PredecessorPair fsm.Pair
	Rejoining       bool // a return of it is under way
}

// Redundancy is the verdict on a Situation. It is zero for a backend that is not meant to have a replica.
type Redundancy struct {
	State  string
	Reason string // why it is lost

	next     supervisor.Remedy
	causedBy mbox.Server
	urgency  string
}

func remedyOf(verdict string, steps ...admin.Step) supervisor.Remedy {
	return supervisor.Remedy{Verdict: verdict, Steps: steps}
}

func lost(next supervisor.Remedy, format string, args ...any) Redundancy {
	return Redundancy{State: RedundancyLost, Reason: fmt.Sprintf(format, args...), next: next}
}

// Judge decides whether a backend has a working replica. Findings, statuses and metrics all report its result.
func Judge(f Situation) Redundancy {
	switch {
	case f.Replica == "" && f.Predecessor == "":
		return Redundancy{}
	case f.Replica == "":
		return lost(f.replacementAdvice(), "it has replaced %s in a failover, and has no replica of its own", f.Predecessor)
	case f.Lag == nil:
		return Redundancy{State: RedundancyMeasuring}
	}
	return f.judgeLag()
}

func (f Situation) replacementAdvice() supervisor.Remedy {
	waive := admin.When(admin.IfNeedsNoReplica, waiverSteps(f.Backend, f.Sync))
	replace := admin.When(admin.IfLost, admin.NewReplicaSteps(f.Predecessor, f.Backend))
	switch {
	case f.PredecessorPair.Replacement() != f.Backend:
		return remedyOf("none", admin.NewReplicaSteps("NAME", f.Backend)...).And(waive...)
	case f.Rejoining:
		watch := admin.Do("see what the return of " + string(f.Predecessor) + " waits for").
			Run("murderctl backend replica list")
		return remedyOf("rejoining", watch).And(replace...)
	}
	return remedyOf("failed-over", admin.Run(admin.Suggest("backend return", f.Predecessor, "--rejoin"))).And(replace...).And(waive...)
}

// waiverSteps record that a backend needs no replica. Its mode would outlast the replica, and can defer all mail.
func waiverSteps(backend mbox.Server, mode fsm.SyncMode) []admin.Step {
	remove := admin.Run(admin.Suggest("backend replica remove", backend))
	if mode == fsm.SyncOff {
		return []admin.Step{remove}
	}
	return []admin.Step{admin.Run(admin.Suggest("backend replica sync", backend) + " off"), remove}
}

func (f Situation) judgeLag() (r Redundancy) {
	lag, check := f.Lag, admin.Run(admin.Suggest("backend check", f.Backend))
	unmeasured := remedyOf("unmeasured", check, admin.Do("check the network between the coordinators and the backend"))
	current := lag.Known() && time.Duration(lag.Seconds)*time.Second < tolerableLag

	switch {
	case lag.ReplicaError != "":
		replace := admin.When(admin.IfLost, admin.NewReplicaSteps(f.Replica, f.Backend))
		r = lost(remedyOf("unreadable", admin.Run(admin.Suggest("backend check", f.Replica))).And(replace...),
			"its replica %s cannot be read: %s", f.Replica, lag.ReplicaError)
		r.causedBy = f.Replica
	case lag.SpoolError != "": // before the cases that it causes, whose advice would write to that spool
		r = lost(remedyOf("replica-spool", admin.Do(lag.SpoolRemedy)), "the spool of %s is failing: %s", f.Replica, lag.SpoolError)
		r.urgency = admin.UrgencyNow // no causedBy: the replica's own finding lacks the reply that the relay has seen
	case lag.Restored:
		r = lost(restoredAdvice(f.Backend, f.Replica), "it has older data than its replica %s, as after a restore from a backup", f.Replica)
		r.urgency = admin.UrgencyNow
	case lag.BackendError != "" && lag.ReachedBy != "":
		r = lost(unmeasured, "%s still reaches it, but the leader cannot measure its replication: %s", lag.ReachedBy, lag.BackendError)
	case lag.BackendError != "" && !current && !lag.Measuring:
		r = lost(unmeasured, "its replica %s was %s, and the leader cannot read the backend: %s", f.Replica, lag, lag.BackendError)
		r.causedBy = f.Backend
	case lag.Stopped != "":
		next := cmp.Or(lag.Remedy, &supervisor.Remedy{Verdict: "stopped"}) // only the leader knows the remedy
		r = lost(unlessAhead(lag, next.And(check.When("afterwards"))), "its replication to %s has stopped: %s", f.Replica, lag.Stopped)
		r.urgency = admin.UrgencyNow
		if lag.BackendSpool.Reason != "" {
			r.causedBy = f.Backend
		} else if next.Verdict == "relay-refuses" { // a relay notices a silent replica before the leader does
			r.causedBy = f.Replica
		}
	case lag.Diverged.Count > 0:
		next := remedyOf("diverged", admin.Do("copy them").On(string(f.Backend)).Run(copyAll))
		r = lost(unlessAhead(lag, next),
			"its replica %s is behind in %s, although the sync log has been processed: %s", f.Replica, admin.Count(lag.Diverged.Count, "mailbox"), lag.Diverged.First)
	case current:
		r.State = RedundancyOK
	case lag.Measuring:
		r.State = RedundancyMeasuring
	case !lag.Known():
		r = lost(remedyOf("unknown-lag", check), "its replica %s is %s", f.Replica, lag)
	default:
		r = lost(unlessAhead(lag, remedyOf("behind", checkClient(string(f.Backend)))), "its replica %s is %s", f.Replica, lag)
	}
	return r
}

func unlessAhead(l *supervisor.Lag, next supervisor.Remedy) supervisor.Remedy {
	if l.Ahead.Count > 0 {
		return remedyOf("also-ahead", admin.Do("first resolve the mailboxes in which it is ahead: copying would delete their mail"))
	}
	return next
}
