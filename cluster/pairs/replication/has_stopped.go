package replication

import (
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
)

// stoppedAfter is how long replication may show no progress. It outlasts an election, a switchover and a change of relay, and
// leaves a new leader time to report within 30 seconds.
const stoppedAfter = 15 * time.Second

// defaultChannel keeps the log that sync_client reads when a site has a channel for its search index.
// Cyrus: sync_log.c, sync_log_init, logs only to the listed channels, and "" names the default one (3.2 to 3.12).
const defaultChannel = `sync_log_channels: "" squatter`

// finishJoin is for a backend that has never had a replica, and so has no settings for replication.
func finishJoin(backend string) admin.Step {
	return admin.Run("murderctl backend join --yes").On(backend).When("if the replica has just joined")
}

// evidence is what is known about the replication between two servers that both respond.
type evidence struct {
	late      time.Duration // since markers last arrived
	idle      time.Duration // since the last sign of any progress
	seen      relay.Observation
	agentDown bool // seen.Agent does not respond
	direct    bool // the last markers bypassed the relays
	// replicaAgent is set if that agent does not respond. sync_server reports some changes to MUPDATE, and waits for it.
	replicaAgent string
}

// cause is why replication has stopped.
type cause int

const (
	notStopped cause = iota
	causeAgent
	causeRefusal
	causeCoordinator
	causeReplicaAgent
	causeNothingSent
	causeDirect
	causeNotConnected
)

// stopped decides whether replication has stopped, and why. Late markers alone do not show that: they also wait behind a backlog.
func (e evidence) stopped() cause {
	if e.idle >= stoppedAfter && !e.seen.Busy || e.seen.Refusal != "" && e.late > stalledAfter {
		return e.likelyCause()
	}
	return notStopped
}

func (e evidence) likelyCause() cause {
	switch {
	case e.agentDown:
		return causeAgent
	case e.seen.Refusal != "":
		return causeRefusal
	case e.direct && e.seen.Sessions == 0:
		return causeDirect
	// Cyrus: backend.c, backend_connect, stays with the first address that accepts. An agent moves on.
	case len(e.seen.Unreachable) > 0 && e.seen.Agent == "":
		return causeCoordinator
	case e.replicaAgent != "":
		return causeReplicaAgent
	case e.seen.Sessions > 0:
		return causeNothingSent
	}
	return causeNotConnected
}

func checkClient(backend string) admin.Step {
	return admin.Do("check that sync_client -R -L runs, and read its log").On(backend)
}

// explain words a cause, and the steps that come before murderctl backend check.
func (e evidence) explain(c cause, backend string) (why string, next supervisor.Remedy) {
	client := checkClient(backend)
	reload := admin.Do("start sync_client").On(backend).Run("systemctl kill --kill-who=main -s HUP cyrus-imapd").
		When(`if Cyrus has logged "too many failures"`)
	checkLog := admin.Do("its imapd.conf needs sync_log: yes, and, if it lists channels, the default one too, as in " +
		defaultChannel + " (on both servers; restart Cyrus after a change)").When("if it runs")
	checkRoute := admin.Do("check DAEMON in cyrus.conf, sync_host, sync_port and the firewall").When("otherwise")
	restart := admin.Do("check the network and restart murderd").Run("systemctl restart murderd")

	switch c {
	case causeAgent:
		return fmt.Sprintf("its agent %s does not respond", e.seen.Agent), remedyOf("agent-down", restart.On(e.seen.Agent))
	case causeRefusal:
		if e.seen.BadLogin {
			return e.seen.Refusal, remedyOf("wrong-password",
				admin.Do("set sync_password to its mupdate_password, and restart Cyrus").On(backend))
		}
		return e.seen.Refusal, remedyOf("relay-refuses", admin.Do("check that this coordinator reaches the leader, "+
			"the replica's sync_server, and imapd on both servers, and that neither service has reached its maxchild"))
	case causeCoordinator:
		nodes := admin.Few(e.seen.Unreachable)
		return fmt.Sprintf("Cyrus is probably waiting for coordinator %s, which does not respond", nodes),
			remedyOf("coordinator-down", restart.On(nodes),
				admin.Do("check that sync_host has the addresses of all coordinators").
					On(backend), client.When("otherwise"))
	case causeReplicaAgent:
		return fmt.Sprintf("its replica is probably waiting for agent %s, which does not respond", e.replicaAgent),
			remedyOf("replica-agent-down", restart.On(e.replicaAgent))
	case causeNothingSent:
		return "Cyrus is connected to a relay, but sends nothing from its sync log", remedyOf("nothing-sent", client, checkLog)
	case causeDirect:
		return "no changes are seen to arrive, and no relay is in use that could show why",
			remedyOf("nothing-sent", client, reload, checkLog)
	case causeNotConnected:
		if e.seen.Agent != "" {
			client.Action += " and the agent's"
			return "sync_client is not running, or reaches no relay through agent " + e.seen.Agent,
				remedyOf("not-connected", client, reload, checkRoute)
		}
		if e.seen.Relay == "" { // it may also be a new pair with direct replication
			return "sync_client is not running, or reaches no relay, and nothing arrives directly",
				remedyOf("not-connected", finishJoin(backend), client.When("otherwise"), reload, checkLog)
		}
		return "sync_client is not running, or reaches no relay", remedyOf("not-connected", client, reload, checkRoute)
	default:
		return "", supervisor.Remedy{}
	}
}
