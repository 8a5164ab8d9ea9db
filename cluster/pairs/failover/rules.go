package failover

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// This file decides which operations the state of a pair allows. It does no I/O: callers collect the facts first.

// checkDeclare returns why a server cannot become a backend's replica. A declaration may be repeated.
func checkDeclare(v *fsm.View, primary, replica mbox.Server) error {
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

// checkRemoveReplica returns why a backend cannot be separated from its replica.
func checkRemoveReplica(v *fsm.View, primary mbox.Server) error {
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

// failoverTarget returns the server that a backend can fail over to. Repeating a completed failover picks up mailboxes that
// have been restored there.
func failoverTarget(v *fsm.View, backend mbox.Server) (mbox.Server, error) {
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
	it, open := v.OpenJobItem(itemName(backend))
	job, _ := v.Job(it.ID.Job)
	var c checkpoint
	err := json.Unmarshal([]byte(it.Data), &c)
	return open && job.By == byAuto && it.Step == stepWaiting && err == nil && c.Users == 0
}

// failoverFacts is what the plan of a failover has found out about both servers.
type failoverFacts struct {
	backend, replica mbox.Server
	repeated         bool // the failover has completed before
	fenced           bool
	canPowerOff      bool // failover.fence_exec is set
	alive            liveness
	ready            readiness
	records          sorted
	doubted          int // mailboxes on the replica that may be earlier ones of the same name
	// historyGap is when the map's history begins, if replication may have stopped before that.
	historyGap time.Time
	// opensNothing means that the backend has opened no mailbox for the whole wait, and still does not.
	opensNothing bool
	restored     bool  // the replica is newer, so what it lacks was deleted or moved
	rolledBack   bool  // the replica has lost changes that it had received
	unprotected  error // why a synchronous replica may lack acknowledged mail
}

// isOff reports whether the backend need not be powered off.
func (f failoverFacts) isOff(req Request) bool { return req.IsOff || f.repeated }

// useless reports whether the replica has nothing to serve.
func (f failoverFacts) useless() bool {
	// If the backend has lost everything, only a failover clears the replica's doubtful copies, which block backend forget.
	onlyWay := f.doubted > 0 && !slices.ContainsFunc(f.records.lacking, func(e mbox.Entry) bool { return !e.Missing })
	return !f.repeated && len(f.records.present) == 0 && len(f.records.lacking) > 0 && !onlyWay && !f.restored
}

// obstacle returns why the failover cannot be applied, or "".
func (f failoverFacts) obstacle(req Request) string {
	switch {
	case f.useless() && f.doubted > 0:
		return fmt.Sprintf("the replica %s has none of the %d mailboxes for certain, so a failover would help no user yet. Repair %s. "+
			"If its disks are lost, start Cyrus there with empty directories, run murderctl backend reconcile %[3]s, stop Cyrus, "+
			"and repeat this; you can then undelete the copies that are set aside", f.replica, len(f.records.lacking), f.backend)
	case f.useless():
		return fmt.Sprintf("the replica %s has none of the %d mailboxes, so a failover would help no user. Repair %s, or restore the mailboxes on the replica",
			f.replica, len(f.records.lacking), f.backend)
	case f.alive.greets() && req.automatic && !f.opensNothing:
		return f.alive.String()
	case f.rolledBack && req.automatic:
		return describeRollback(f.replica)
	case f.unprotected != nil && req.automatic:
		return f.unprotected.Error()
	case f.ready.readOnly:
		return fmt.Sprintf("users could change nothing on %s: %s", f.replica, backends.ReadOnlyAdvice)
	case req.IsOff && f.alive.contradictsOff(req.Force) != "":
		return f.alive.contradictsOff(req.Force)
	case req.IfDown && f.alive.greets() && !f.fenced:
		return fmt.Sprintf("%s. If it works, run murderctl backend switch-over %s; otherwise fail it over by name", f.alive, f.backend)
	case !f.isOff(req) && !f.canPowerOff && !req.fenceOptional:
		return fmt.Sprintf("failover.fence_exec is not set, and %s may only be cut off from the coordinators. "+
			"Power it off, then run: murderctl backend fail-over %[1]s --is-off --yes", f.backend)
	case f.ready.unmounted != "" && !f.ready.opens:
		return f.ready.fault(f.replica)
	case !f.repeated && !f.historyGap.IsZero() && !req.Force:
		return fmt.Sprintf("%s may have stopped replicating before %s, when the map's history begins. A name that was reused in between "+
			"would open the earlier owner's mail. Add --force only if several users have later mail there, or if you never reuse names",
			f.replica, f.historyGap.Format(time.DateTime+" MST"))
	case req.automatic:
		return f.ready.fault(f.replica)
	}
	return ""
}

// neverSwitched reports whether a backend is fenced, but its replica has not taken over any mailbox. A return then only lifts the fence.
func neverSwitched(v *fsm.View, pair fsm.Pair) bool {
	records, _ := v.Count(pair.Partner)
	return pair.State == fsm.PairFailingOver && records == 0
}

// checkReturn returns why a backend cannot return as requested.
func checkReturn(v *fsm.View, backend mbox.Server, req Request) error {
	pair := v.Pair(backend)
	noRejoin := rejoinObstacle(v, pair.Partner)
	switch {
	case !pair.Fenced():
		return outcome.Refuse("%s is not fenced: see murderctl backend replica list", backend)
	case neverSwitched(v, pair):
		return nil
	case pair.State == fsm.PairFailingOver:
		return outcome.Refuse("the failover of %s is unfinished: see murderctl backend replica list", backend)
	case req.Rejoin && req.Discard:
		return outcome.Refuse("a backend can either be emptied or become the replica")
	case req.Rejoin && noRejoin != nil:
		return outcome.Refuse("%v", noRejoin)
	case req.Rejoin || req.Discard:
		return checkUnfence(v, backend, req.Rejoin)
	}
	return nil
}

// checkUnfence refuses to lift a fence that leads open moves to the successor. A replica's record does that too.
func checkUnfence(v *fsm.View, backend mbox.Server, rejoin bool) error {
	if rejoin {
		return nil
	}
	return backends.CheckNoMoves(v, backend)
}

// rejoinObstacle returns why a successor cannot get the returned backend as its replica.
func rejoinObstacle(v *fsm.View, successor mbox.Server) error {
	pair := v.Pair(successor)
	switch {
	case pair.State == fsm.PairActive:
		return fmt.Errorf("%w: %s has the replica %s", errNoRejoin, successor, pair.Partner)
	case pair.State != fsm.PairSingle:
		return fmt.Errorf("%w: %s is out of service", errNoRejoin, successor)
	}
	return nil
}

// autoFacts is what a coordinator knows when automatic failover is turned on.
type autoFacts struct {
	node        string
	canPowerOff bool   // failover.fence_exec is set there
	relayed     bool   // the backend replicates through the cluster
	fence       string // Request.AutoFence
}

// checkAuto returns why the wait of a backend's automatic failover cannot be set. 0 seconds turn it off.
func checkAuto(v *fsm.View, backend mbox.Server, seconds int, f autoFacts) error {
	switch {
	case v.Pair(backend).Replica() == "":
		return errNoReplica(backend)
	case seconds == 0:
		return nil
	case seconds < int(minAutoWait.Seconds()) || seconds > int(maxAutoWait.Seconds()):
		return outcome.Refuse("the wait must be between %v and %v", minAutoWait, maxAutoWait)
	case f.fence != "" && f.fence != fenceRequired && f.fence != fenceOptional:
		return outcome.Refuse("%q is not a value of --fence: use required or optional", f.fence)
	case f.fence == fenceOptional && !isRecorded(v, backend):
		return outcome.Refuse("%s cannot fail over safely without a power-off: %s", backend, optionalFenceAdvice(v, backend))
	case !f.canPowerOff && !(isRecorded(v, backend) && wantsOptionalFence(v, backend, f.fence)):
		return outcome.Refuse("automatic failover needs failover.fence_exec on every coordinator, and %s has none. To do without it, %s",
			f.node, optionalFenceAdvice(v, backend))
	case !f.relayed:
		return outcome.Refuse("%s is not known to replicate through the cluster: see murderctl backend check %[1]s", backend)
	}
	return nil
}

// optionalFenceAdvice is the next step toward automatic failover without a fence program.
func optionalFenceAdvice(v *fsm.View, backend mbox.Server) string {
	if !isRecorded(v, backend) {
		return "first run murderctl backend replica sync " + admin.ShellWord(backend) + " prefer"
	}
	return "use --fence optional"
}

// checkTestFence returns why a server must not be powered off as a test.
func checkTestFence(v *fsm.View, server mbox.Server) error {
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
