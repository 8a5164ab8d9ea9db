package replication

import (
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/pairs/supervisor"
)

// Findings returns what is wrong with a backend's replica.
func Findings(f Situation) (list []admin.Finding) {
	r := Judge(f)
	reportedByRelay := f.Lag != nil && f.Lag.Stuck && f.Lag.SpoolError == "" && !f.Lag.Restored
	if r.State == RedundancyLost && !reportedByRelay {
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replica", Subject: string(f.Backend),
			Detail:    fmt.Sprintf("%s has no working replica: %s", f.Backend, r.Reason),
			Impact:    fmt.Sprintf("New mail on %s may have no second copy.", f.Backend),
			Diagnosis: admin.Diagnose(r.next.Verdict, string(f.Backend)+" has no working replica", r.next.Steps...),
			Urgency:   r.urgency, CausedBy: string(r.causedBy)})
	}
	if f.Lag == nil || f.Lag.Restored { // the other advice would delete the replica's newer mailboxes
		return list
	}
	return append(list, otherFindings(string(f.Backend), string(f.Replica), f.Lag)...)
}

// otherFindings are those that a working replica can have too.
func otherFindings(active, standby string, lag *supervisor.Lag) (list []admin.Finding) {
	add := func(level string, d admin.Diagnosis, detail string, names ...string) {
		list = append(list, admin.Finding{Level: level, Kind: "replica", Subject: active, Detail: detail, Diagnosis: d, Names: names})
	}
	backend, replica := admin.ShellWord(active), admin.ShellWord(standby)
	failOver := admin.Run(admin.Suggest("backend fail-over", active))
	deleteCopy := func(of supervisor.Names) admin.Step {
		return admin.Run(admin.Suggest("mailbox delete-copy", of.Example, "--at", replica))
	}

	if lag.BackendError != "" && lag.ReachedBy == "" && lag.ReplicaError == "" && lag.SpoolError == "" {
		add(admin.LevelNotice,
			admin.Diagnose("backend-down", active+" does not respond to the leader",
				failOver.When("if it cannot be repaired")),
			fmt.Sprintf("it does not respond; its replica %s was %s", standby, lag))
		list[0].CausedBy = active
	}
	if lag.Ahead.Count > 0 && lag.BackendSpool.Reason == "" { // Cyrus omits mailboxes that it cannot open
		add(admin.LevelProblem,
			admin.Diagnose("ahead", "The replica of "+active+" is ahead",
				admin.Do("check that the partitions are mounted").On(active),
				admin.Run("systemctl stop cyrus-imapd").On(active).When("if "+active+" was restored from a backup"),
				failOver,
				deleteCopy(lag.Ahead).When("if "+lag.Ahead.Example+" was deleted or renamed on purpose")),
			fmt.Sprintf("its replica %s is ahead, with mail in %s that the backend lacks: %s", standby, admin.Count(lag.Ahead.Count, "mailbox"), lag.Ahead.First),
			lag.Ahead.Example)
	}
	if lag.Stale.Count > 0 {
		add(admin.LevelProblem,
			admin.Diagnose("stale", "The replica of "+active+" keeps stale copies", deleteCopy(lag.Stale)),
			fmt.Sprintf("its replica %s still has %d mailboxes that are on other backends now: %s", standby, lag.Stale.Count, lag.Stale.First),
			lag.Stale.Example)
	}
	if lag.Reused.Count > 0 && lag.BackendError == "" && lag.ReplicaError == "" { // otherwise it may be out of date
		add(admin.LevelProblem,
			admin.Diagnose("name-reused", "The replica of "+active+" has an earlier mailbox",
				admin.See("docs/runbooks/failover.md#if-a-name-was-reused").
					When(`if sync_client logs "Mailbox exists with another name or uniqueid"`)),
			fmt.Sprintf("its replica %s still has the earlier mailbox of a reused name or unique ID, which can stop all replication, in %s", standby, lag.Reused.First),
			lag.Reused.Example)
	}
	if lag.Route == RouteDirect {
		add(admin.LevelNotice,
			admin.Diagnose("direct", "The replication of "+active+" is not fenced",
				admin.Run("murderctl backend replica set "+backend+" --on "+replica),
				admin.Do("change sync_host, the other sync_ options and cyrus.conf to the lines that it prints").
					On("both servers")),
			fmt.Sprintf("its replication is not fenced: it logs in to %s without verifying that host, and would overwrite mail there if it ran after a failover", standby))
	}
	return list
}

// AgentFindings advises agents for the backends whose Lag is Agentless.
func AgentFindings(agentless []string) (list []admin.Finding) {
	if len(agentless) > 0 {
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "agent",
			Detail: "the replication of " + admin.Few(agentless) + " uses no agent, so Cyrus sends its password to any host " +
				"that responds at a coordinator's address, and one hung coordinator can stop it",
			Diagnosis: admin.Diagnose("not-replicating", "Replication without agents does not verify the coordinators",
				admin.Do("run an agent on both servers of each pair, and point sync_host at it").
					See("docs/reference/backend-manual-setup.md#add-agents-to-a-running-site"))})
	}
	return list
}

// copyAll sends the replica what the sync log lacks, also of shared mailboxes (Cyrus: sync_client.c, cb_allmbox).
var copyAll = admin.CyrusCommand("sync_client", "-L -A")
