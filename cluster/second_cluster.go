package cluster

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/outcome"
	"murder/cluster/transport"
)

// A reinstalled coordinator must not create a second cluster: backends would register mailboxes there that the frontends never see.
// Its empty disk knows nothing of the first cluster, but the other coordinators keep connecting to it.

// probation is how long a new cluster of one node gives way to another. It is limited because the evidence is not authenticated.
const probation = 24 * time.Hour

const contactPoll = 50 * time.Millisecond

// awaitUnclaimed returns once no coordinator has contacted the port for the quiet period, and fails at the next contact.
func awaitUnclaimed(ctx context.Context, port *transport.Port, quiet time.Duration) error {
	since, before := port.Opened, port.Foreign.Load()
	if before != nil {
		since = before.At
	}

	for time.Since(since) < quiet {
		select {
		case <-time.After(contactPoll):
		case <-ctx.Done():
			return outcome.NotProposed("checking whether a cluster already exists takes %s: %v", quiet, ctx.Err())
		}
		if contact := port.Foreign.Load(); contact != before {
			return outcome.Refuse("a cluster already exists: its coordinator at %s contacts this node as a member, and a second cluster would make mail bounce. "+
				"Join it with murderctl cluster join; if it has lost its quorum, see docs/recovery.md", contact.Host)
		}
	}
	return nil
}

// checkUnclaimed fails while this node seems to be a second cluster, because the first was unreachable during cluster init.
func checkUnclaimed(n *Node) error {
	contact, e := n.port.Foreign.Load(), n.engine.Load()
	if contact == nil || e == nil || time.Since(contact.At) > 2*n.timing.silence {
		return nil
	}
	if n.now().After(e.identity.ProbationEnds) || n.port.Epoch.Load() > 0 || len(e.feed.servers()) > 1 {
		return nil
	}
	return fmt.Errorf("node %s has created a new cluster, but a coordinator of another cluster, at %s, contacts it as a member", n.cfg.NodeID, contact.Host)
}

func secondClusterFindings(n *Node) []admin.Finding {
	err := checkUnclaimed(n)
	if err == nil {
		return nil
	}
	return []admin.Finding{{
		Level: admin.LevelProblem, Urgency: admin.UrgencyNow, Kind: "second-cluster", Subject: n.cfg.NodeID, Detail: err.Error(),
		Impact: "This node refuses folder changes.", Next: "see \"A second cluster\" in docs/automation.md",
	}}
}
