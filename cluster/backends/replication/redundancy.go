package replication

import (
	"fmt"
	"time"

	"murder/cluster/admin"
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

// Facts is what decides whether a backend that serves users has a working replica.
type Facts struct {
	Backend, Replica mbox.Server
	Lag              *Lag // nil until the leader has tried the servers
	Sync             fsm.SyncMode

	// Predecessor is the server whose failover has left the backend without a replica, and PredecessorPair its role now.
	Predecessor     mbox.Server
	PredecessorPair fsm.Pair
	Rejoining       bool // a return of it is under way
}

// Redundancy is the verdict on Facts. It is zero for a backend that is not meant to have a replica.
type Redundancy struct {
	State  string
	Reason string // why it is lost

	next     string
	causedBy mbox.Server
	urgency  string
}

func lost(next, format string, args ...any) Redundancy {
	return Redundancy{State: RedundancyLost, Reason: fmt.Sprintf(format, args...), next: next}
}

// Judge decides whether a backend has a working replica. Findings, statuses and metrics all report its result.
func Judge(f Facts) Redundancy {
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

func (f Facts) replacementAdvice() string {
	old, waive := admin.ShellWord(f.Predecessor), "; if it needs none: "+waiverCommands(f.Backend, f.Sync)
	replace := "; if that server is lost: " + admin.SuggestNewReplica(f.Predecessor, f.Backend)
	switch {
	case f.PredecessorPair.Replacement() != f.Backend:
		return admin.SuggestNewReplica("NAME", f.Backend) + waive
	case f.Rejoining:
		return "murderctl backend replica list # shows what the return of " + old + " waits for" + replace
	}
	return "murderctl backend return " + old + " --rejoin" + replace + waive
}

// waiverCommands returns how to record that a backend needs no replica. Its mode would outlast the replica, and can defer all mail.
func waiverCommands(backend mbox.Server, mode fsm.SyncMode) string {
	word := admin.ShellWord(backend)
	remove := "murderctl backend replica remove " + word
	if mode == fsm.SyncOff {
		return remove
	}
	return "murderctl backend replica sync " + word + " off, then " + remove
}

func (f Facts) judgeLag() (r Redundancy) {
	lag, check := f.Lag, "murderctl backend check "+admin.ShellWord(f.Backend)
	current := lag.Known() && time.Duration(lag.Seconds)*time.Second < tolerableLag

	switch {
	case lag.ReplicaError != "":
		r = lost("murderctl backend check "+admin.ShellWord(f.Replica)+"; if that server is lost: "+admin.SuggestNewReplica(f.Replica, f.Backend),
			"its replica %s cannot be read: %s", f.Replica, lag.ReplicaError)
		r.causedBy = f.Replica
	case lag.SpoolError != "": // before the cases that it causes, whose advice would write to that spool
		r = lost(lag.spoolRemedy, "the spool of %s is failing: %s", f.Replica, lag.SpoolError)
		r.urgency = admin.UrgencyNow // no causedBy: the replica's own finding lacks the reply that the relay has seen
	case lag.Restored:
		r = lost(restoredAdvice(f.Backend, f.Replica), "it has older data than its replica %s, as after a restore from a backup", f.Replica)
		r.urgency = admin.UrgencyNow
	case lag.BackendError != "" && lag.reachedBy != "":
		r = lost(check, "%s still reaches it, but the leader cannot measure its replication: %s", lag.reachedBy, lag.BackendError)
	case lag.BackendError != "" && !current && !lag.measuring:
		r = lost(check, "its replica %s was %s, and the leader cannot read the backend: %s", f.Replica, lag, lag.BackendError)
		r.causedBy = f.Backend
	case lag.Stopped != "":
		r = lost(lag.unlessAhead(lag.remedy+"; then "+check), "its replication to %s has stopped: %s", f.Replica, lag.Stopped)
		r.urgency = admin.UrgencyNow
		if lag.backendSpool.reason != "" {
			r.causedBy = f.Backend
		}
	case lag.Diverged.Count > 0:
		r = lost(lag.unlessAhead("copy them there with sync_client -L -A, and sync_client -L -m NAME for shared mailboxes"),
			"its replica %s is behind in %s, although the sync log has been processed: %s", f.Replica, admin.Count(lag.Diverged.Count, "mailbox"), lag.Diverged.First)
	case current:
		r.State = RedundancyOK
	case lag.measuring:
		r.State = RedundancyMeasuring
	case !lag.Known():
		r = lost(check, "its replica %s is %s", f.Replica, lag)
	default:
		r = lost(lag.unlessAhead("check that sync_client -R -L runs there, and read its log"), "its replica %s is %s", f.Replica, lag)
	}
	return r
}

func (l Lag) unlessAhead(next string) string {
	if l.Ahead.Count > 0 {
		return "first resolve the mailboxes in which it is ahead: copying would delete their mail"
	}
	return next
}
