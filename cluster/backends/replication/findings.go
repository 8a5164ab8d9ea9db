package replication

import (
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

const tolerableLag = 5 * time.Minute

// Findings returns what is wrong with a measured pair.
func Findings(active, standby string, lag *Lag) (list []admin.Finding) {
	add := func(level, next, detail string) {
		list = append(list, admin.Finding{Level: level, Kind: "replica", Subject: active, Detail: detail, Next: next})
	}
	backend, replica := admin.ShellWord(active), admin.ShellWord(standby)
	unlessAhead := func(next string) string {
		if lag.Ahead.Count > 0 {
			return "first resolve the mailboxes in which it is ahead: copying would delete their mail"
		}
		return next
	}
	switch {
	case lag.ReplicaError != "":
		add(admin.LevelProblem, "murderctl backend check "+replica, fmt.Sprintf("its replica %s cannot be read: %s", standby, lag.ReplicaError))
		list[0].Impact = fmt.Sprintf("%s cannot fail over, and its new mail may have no second copy.", active)
	case lag.BackendError != "" && lag.reachedBy != "":
		add(admin.LevelProblem, "murderctl backend check "+backend,
			fmt.Sprintf("%s still reaches it, but the leader cannot measure its replication: %s", lag.reachedBy, lag.BackendError))
	case lag.BackendError != "":
		add(admin.LevelNotice, "if it cannot be repaired: murderctl backend fail-over "+backend, fmt.Sprintf("it does not respond; its replica %s was %s", standby, lag))
	case lag.stuck: // the relay reports it, with the repair
	case lag.Stopped != "":
		add(admin.LevelProblem, unlessAhead(lag.remedy+"; then murderctl backend check "+backend),
			fmt.Sprintf("its replication to %s has stopped: %s", standby, lag.Stopped))
		list[0].Urgency, list[0].Impact = admin.UrgencyNow, fmt.Sprintf("New mail on %s may have no second copy.", active)
	case lag.Diverged.Count > 0:
		add(admin.LevelProblem, unlessAhead("copy them there with sync_client -L -A, and sync_client -L -m NAME for shared mailboxes"),
			fmt.Sprintf("its replica %s is behind in %s, although the sync log has been processed: %s", standby, admin.Count(lag.Diverged.Count, "mailbox"), lag.Diverged.First))
	case time.Duration(lag.Seconds)*time.Second >= tolerableLag:
		add(admin.LevelProblem, unlessAhead("check that sync_client -R -L runs there, and read its log"), fmt.Sprintf("its replica %s is %s", standby, lag))
	}
	if lag.Ahead.Count > 0 {
		add(admin.LevelProblem, "check that its partitions are mounted; if it was restored from a backup, stop it and run murderctl backend fail-over "+backend+
			"; if they were deleted or renamed on purpose: murderctl mailbox delete-copy NAME --at "+replica,
			fmt.Sprintf("its replica %s is ahead, with mail in %s that the backend lacks: %s", standby, admin.Count(lag.Ahead.Count, "mailbox"), lag.Ahead.First))
	}
	if lag.Stale.Count > 0 {
		add(admin.LevelProblem, "murderctl mailbox delete-copy NAME --at "+replica,
			fmt.Sprintf("its replica %s still has %d mailboxes that are on other backends now: %s", standby, lag.Stale.Count, lag.Stale.First))
	}
	if lag.Reused.Count > 0 && lag.BackendError == "" && lag.ReplicaError == "" { // otherwise it may be out of date
		add(admin.LevelProblem, `if sync_client logs "Mailbox exists with another name or uniqueid", follow "Watch the lag" in docs/replicas.md`,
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
			Next:   "run an agent on both servers of each pair, and point sync_host at it: see docs/agents.md"})
	}
	return list
}
