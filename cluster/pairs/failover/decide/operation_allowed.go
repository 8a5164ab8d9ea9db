// Package decide has the decisions of a failover and of a return. It does no I/O: callers collect the facts first, and act on the
// result. Each file is named after what it decides.
package decide

import (
	"encoding/json"
	"errors"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// CheckDeclare returns why a server cannot become a backend's replica. A declaration may be repeated.
func CheckDeclare(v *fsm.View, primary, replica mbox.Server) error {
	current, candidate := v.Pair(primary).Replica(), v.Pair(replica)
	records, _ := v.Count(replica)
	switch {
	case primary == replica:
		return outcome.Refuse("a backend cannot be its own replica")
	case v.Standby(primary):
		return outcome.Refuse("%s is itself a replica, or is fenced: see murderctl backend replica list", primary)
	case current != "" && current != replica:
		return outcome.Refuse("%s already has the replica %s: first run murderctl backend replica remove %[1]s", primary, current)
	case candidate.Replacement() == primary:
		return outcome.Refuse("%s is fenced and may have mail that exists nowhere else: instead run murderctl backend return %[1]s --rejoin; "+
			"if that server is lost: %s", replica, admin.SuggestNewReplica(replica, primary))
	case candidate.Fenced():
		return outcome.Refuse("%s is fenced and may have mail that exists nowhere else: first run murderctl backend return %[1]s --discard", replica)
	case candidate.State == fsm.PairReplica && candidate.Partner != primary:
		return outcome.Refuse("%s is already the replica of %s: use one Cyrus instance for each replica", replica, candidate.Partner)
	case records > 0 || candidate.State == fsm.PairActive:
		return outcome.Refuse("%s is a backend in its own right, with %s: use a separate Cyrus instance as the replica", replica, admin.Count(records, "mailbox"))
	case current == replica:
		return nil
	}
	return backends.CheckNoMoves(v, replica)
}

// CheckRemoveReplica returns why a backend cannot be separated from its replica.
func CheckRemoveReplica(v *fsm.View, primary mbox.Server) error {
	pair := v.Pair(primary)
	switch {
	case pair.Replica() == "":
		return errNoReplica(primary)
	case pair.State == fsm.PairFailingOver:
		return outcome.Refuse("the failover of %s is unfinished: repeat murderctl backend fail-over %[1]s, or undo it with murderctl backend return %[1]s", primary)
	}
	return backends.CheckNoMoves(v, pair.Partner) // those from before its rejoin would go back to it
}

func errNoReplica(backend mbox.Server) error {
	return outcome.Refuse("%s has no replica: see murderctl backend replica list", backend)
}

// FailoverTarget returns the server that a backend can fail over to. Repeating a completed failover picks up mailboxes that
// have been restored there.
func FailoverTarget(v *fsm.View, backend mbox.Server) (mbox.Server, error) {
	pair := v.Pair(backend)
	switch {
	case pair.Partner == "":
		return "", outcome.Refuse("%s has no replica: if a server has its copies, declare it with murderctl backend replica set %[1]s --on REPLICA", backend)
	case pair.State == fsm.PairReplica:
		return "", outcome.Refuse("%s is the replica of %s, and only a backend can fail over: see murderctl backend replica list", backend, pair.Partner)
	case v.Fenced(pair.Partner):
		return "", outcome.Refuse("%s has already failed over to %s, which is fenced too", backend, pair.Partner)
	case pair.State == fsm.PairReturned && !awaitsFirstStart(v, backend):
		return "", outcome.Refuse("%s has failed over to %s and has returned: see murderctl backend return %[1]s", backend, pair.Partner)
	case pair.Replaced() && v.Standby(pair.Partner): // the job would promote it next to its own backend
		return "", outcome.Refuse("%s has already failed over to %s, which is now a replica: see murderctl backend return %[1]s", backend, pair.Partner)
	}
	return pair.Partner, nil
}

// awaitsFirstStart reports whether a backend has stayed off since its automatic failover, so that nothing is half recovered.
func awaitsFirstStart(v *fsm.View, backend mbox.Server) bool {
	it, open := v.OpenJobItem(pairjob.ItemName(backend))
	job, _ := v.Job(it.ID.Job)
	var c pairjob.Checkpoint
	err := json.Unmarshal([]byte(it.Data), &c)
	return open && job.By == admin.AutoFailover && it.Step == pairjob.StepWaiting && err == nil && c.Users == 0
}

// NeverSwitched reports whether a backend is fenced, but its replica has not taken over any mailbox. A return then only lifts the fence.
func NeverSwitched(v *fsm.View, pair fsm.Pair) bool {
	records, _ := v.Count(pair.Partner)
	return pair.State == fsm.PairFailingOver && records == 0
}

// CheckReturn returns why a backend cannot return as requested.
func CheckReturn(v *fsm.View, req pairjob.Params) error {
	backend := req.Backend
	pair := v.Pair(backend)
	noRejoin := RejoinObstacle(v, pair.Partner)
	switch {
	case !pair.Fenced():
		return outcome.Refuse("%s is not fenced: see murderctl backend replica list", backend)
	case NeverSwitched(v, pair):
		return nil
	case pair.State == fsm.PairFailingOver:
		return outcome.Refuse("the failover of %s is unfinished: see murderctl backend replica list", backend)
	case req.Rejoin && req.Discard:
		return outcome.Refuse("a backend can either be emptied or become the replica")
	case req.Rejoin && noRejoin != nil:
		return outcome.Refuse("%v", noRejoin)
	case req.Discard: // the fence leads open moves to the successor. After a rejoin, the replica's record does that.
		return backends.CheckNoMoves(v, backend)
	}
	return nil
}

// ErrNoRejoin is wrapped by each RejoinObstacle.
var ErrNoRejoin = errors.New("the backend cannot become its successor's replica")

// RejoinObstacle returns why a successor cannot get the returned backend as its replica.
func RejoinObstacle(v *fsm.View, successor mbox.Server) error {
	pair := v.Pair(successor)
	switch {
	case pair.State == fsm.PairActive:
		return fmt.Errorf("%w: %s has the replica %s", ErrNoRejoin, successor, pair.Partner)
	case pair.State != fsm.PairSingle:
		return fmt.Errorf("%w: %s is out of service", ErrNoRejoin, successor)
	}
	return nil
}

// CheckTestFence returns why a server must not be powered off as a test.
func CheckTestFence(v *fsm.View, server mbox.Server) error {
	pair := v.Pair(server)
	records, _ := v.Count(server)
	_, switching := v.SwitchoverOf(server)
	switch {
	case v.Fenced(pair.Primary()):
		return outcome.Refuse("%s is taking over from %s, and the test would power it off: see murderctl backend replica list", server, pair.Partner)
	case records > 0 && !pair.Fenced(), switching:
		return outcome.Refuse("%s serves users, and the test would power it off: test its replica, or first run murderctl backend switch-over %[1]s", server)
	}
	return nil
}
