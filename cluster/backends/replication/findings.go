package replication

import (
	"fmt"

	"murder/cluster/admin"
	"murder/fsm"
)

// Findings returns what is wrong with a backend's replica.
func Findings(f Facts) (list []admin.Finding) {
	r := Judge(f)
	reportedByRelay := f.Lag != nil && f.Lag.stuck && f.Lag.SpoolError == "" && !f.Lag.Restored
	if r.State == RedundancyLost && !reportedByRelay {
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replica", Subject: string(f.Backend),
			Detail: fmt.Sprintf("%s has no working replica: %s", f.Backend, r.Reason),
			Impact: fmt.Sprintf("New mail on %s may have no second copy.", f.Backend),
			Next:   r.next, Urgency: r.urgency, CausedBy: string(r.causedBy)})
	}
	if f.Lag == nil || f.Lag.Restored { // the other advice would delete the replica's newer mailboxes
		return list
	}
	return append(list, otherFindings(string(f.Backend), string(f.Replica), f.Lag)...)
}

// otherFindings are those that a working replica can have too.
func otherFindings(active, standby string, lag *Lag) (list []admin.Finding) {
	add := func(level, next, detail string) {
		list = append(list, admin.Finding{Level: level, Kind: "replica", Subject: active, Detail: detail, Next: next})
	}
	backend, replica := admin.ShellWord(active), admin.ShellWord(standby)

	if lag.BackendError != "" && lag.reachedBy == "" && lag.ReplicaError == "" && lag.SpoolError == "" {
		add(admin.LevelNotice, "if it cannot be repaired: murderctl backend fail-over "+backend, fmt.Sprintf("it does not respond; its replica %s was %s", standby, lag))
		list[0].CausedBy = active
	}
	if lag.Ahead.Count > 0 && lag.backendSpool.reason == "" { // Cyrus omits mailboxes that it cannot open
		add(admin.LevelProblem, "check that its partitions are mounted; if it was restored from a backup, stop it and run murderctl backend fail-over "+backend+
			"; if they were deleted or renamed on purpose: murderctl mailbox delete-copy NAME --at "+replica,
			fmt.Sprintf("its replica %s is ahead, with mail in %s that the backend lacks: %s", standby, admin.Count(lag.Ahead.Count, "mailbox"), lag.Ahead.First))
	}
	if lag.Stale.Count > 0 {
		add(admin.LevelProblem, "murderctl mailbox delete-copy NAME --at "+replica,
			fmt.Sprintf("its replica %s still has %d mailboxes that are on other backends now: %s", standby, lag.Stale.Count, lag.Stale.First))
	}
	if lag.Reused.Count > 0 && lag.BackendError == "" && lag.ReplicaError == "" { // otherwise it may be out of date
		add(admin.LevelProblem, `if sync_client logs "Mailbox exists with another name or uniqueid", follow docs/runbooks/failover.md#if-a-name-was-reused`,
			fmt.Sprintf("its replica %s still has the earlier mailbox of a reused name or unique ID, which can stop all replication, in %s", standby, lag.Reused.First))
	}
	if lag.Route == RouteDirect {
		add(admin.LevelNotice, "on both servers, change sync_host, the other sync_ options and cyrus.conf to the lines that this prints: "+
			"murderctl backend replica set "+backend+" --on "+replica,
			fmt.Sprintf("its replication is not fenced: it writes directly to %s, and would overwrite mail there if it ran after a failover", standby))
	}
	return list
}

// AgentFindings advises agents for the backends whose Lag is Agentless.
func AgentFindings(v *fsm.View, agentless []string) (list []admin.Finding) {
	if len(agentless) > 0 && len(coordinatorIDs(v)) > 1 {
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "agent",
			Detail: "the replication of " + admin.Few(agentless) + " uses no agent, so one hung coordinator can stop it",
			Next:   "run an agent on both servers of each pair, and point sync_host at it: see docs/reference/backend-manual-setup.md#add-agents-to-a-running-site"})
	}
	return list
}
