package replication

import (
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends/relay"
)

// stoppedAfter is how long replication may show no progress. It outlasts an election, a switchover and a change of relay, and
// leaves a new leader time to report within 30 seconds.
const stoppedAfter = 15 * time.Second

// defaultChannel keeps the log that sync_client reads when a site has a channel for its search index.
// Cyrus: sync_log.c, sync_log_init, logs only to the listed channels, and "" names the default one (3.2 to 3.12).
const defaultChannel = `sync_log_channels: "" squatter`

// finishJoin is for a backend that has never had a replica, and so has no settings for replication.
const finishJoin = "if the replica has just joined, run murderctl backend join --yes on the backend"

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

// wrongPassword reads the text, because that is all that the relays of every release send.
func (e evidence) wrongPassword() bool { return strings.Contains(e.seen.Refusal, "sync_password") }

// explain words a cause, and the step that comes before murderctl backend check.
func (e evidence) explain(c cause) (why, next string) {
	const (
		checkClient = "on the backend, check that sync_client -R -L runs, and read its log"
		reload      = `; if Cyrus has logged "too many failures", start sync_client with systemctl kill --kill-who=main -s HUP cyrus-imapd`
		checkLog    = "its imapd.conf needs sync_log: yes, and, if it lists channels, the default one too, as in " + defaultChannel +
			" (restart Cyrus after a change)"
	)
	switch c {
	case causeAgent:
		return fmt.Sprintf("its agent %s does not respond", e.seen.Agent), "on that host, check the network and restart murderd"
	case causeRefusal:
		if e.wrongPassword() {
			return e.seen.Refusal, "on the backend, set sync_password to its mupdate_password, and restart Cyrus"
		}
		return e.seen.Refusal, "check that this coordinator reaches the leader and the replica's sync_server"
	case causeCoordinator:
		nodes := admin.Few(e.seen.Unreachable)
		return fmt.Sprintf("Cyrus is probably waiting for coordinator %s, which does not respond", nodes),
			fmt.Sprintf("restart murderd on %s or repair its network, and check that sync_host has the addresses of all coordinators; otherwise, %s", nodes, checkClient)
	case causeReplicaAgent:
		return fmt.Sprintf("its replica is probably waiting for agent %s, which does not respond", e.replicaAgent),
			"on that host, check the network and restart murderd"
	case causeNothingSent:
		return "Cyrus is connected to a relay, but sends nothing from its sync log", checkClient + "; " + checkLog
	case causeDirect:
		return "no changes are seen to arrive, and no relay is in use that could show why", checkClient + reload + "; " + checkLog
	case causeNotConnected:
		if e.seen.Agent != "" {
			return "sync_client is not running, or reaches no relay through agent " + e.seen.Agent, checkClient + " and the agent's" + reload
		}
		if e.seen.Relay == "" { // it may also be a new pair with direct replication
			return "sync_client is not running, or reaches no relay, and nothing arrives directly",
				finishJoin + "; otherwise, " + checkClient + reload + "; " + checkLog
		}
		return "sync_client is not running, or reaches no relay", checkClient + reload
	default:
		return "", ""
	}
}
