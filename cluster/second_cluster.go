package cluster

import (
	"context"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
)

// A reinstalled coordinator must not create a second cluster: backends would register mailboxes there that the frontends never see.
// Its empty disk knows nothing of the first cluster, but the other coordinators keep connecting to it.

// probation is how long a new cluster with one voter can be claimed. It is limited because the evidence is not authenticated.
const probation = 24 * time.Hour

const secondClusterAdvice = `see "A second cluster" in docs/guides/ansible.md`

const contactPoll = 50 * time.Millisecond

// standing mirrors two fields of the identity, for reading without a lock. The zero value is that of an established cluster.
type standing struct {
	probationEnds time.Time
	claimedBy     string
}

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
				"Join it with murderctl cluster join; if it has lost its quorum, see docs/runbooks/recovery.md#the-quorum-is-lost-permanently", contact.Host)
		}
	}
	return nil
}

// reviewProbation records a claim by a cluster that was unreachable during cluster init, or ends the probation. Only an operator
// lifts a claim: the contacts also stop when the first cluster removes this node, or becomes unreachable again.
func reviewProbation(n *Node, e *engine) {
	ends, contact := e.standing.Load().probationEnds, n.port.Foreign.Load()
	switch {
	case ends.IsZero():
	case n.now().After(ends):
		setStanding(n, e, standing{})
	case len(lead.Voters(e.raft)) > 1 || n.port.Epoch.Load() > 0: // a failed handshake could now come from this cluster
		setStanding(n, e, standing{})
	case contact != nil:
		setStanding(n, e, standing{claimedBy: contact.Host})
		n.log.Error("this is a second cluster: refusing folder changes and joins", "peer", contact.Host, "hint", secondClusterAdvice)
	}
}

func setStanding(n *Node, e *engine, s standing) {
	n.keepIdentity(e, func(id *identity.Identity) { id.ProbationEnds, id.ClaimedBy = s.probationEnds, s.claimedBy })
	e.standing.Store(&s)
}

// checkUnclaimed fails if this node leads a second cluster. All members then behave as without a quorum.
func checkUnclaimed(n *Node) error {
	e := n.engine.Load()
	if e == nil {
		return nil
	}
	host := e.standing.Load().claimedBy
	if host == "" {
		return nil
	}
	return outcome.NotProposed("node %s has created a new cluster, but a coordinator of another cluster, at %s, has contacted it as a member", n.cfg.NodeID, host)
}

// refuseIfClaimed is checkUnclaimed for an operator's request, which should not be retried.
func refuseIfClaimed(n *Node) error {
	if err := checkUnclaimed(n); err != nil {
		return outcome.Refuse("%v: %s", err, secondClusterAdvice)
	}
	return nil
}

// initAgain handles cluster init on a member. With Force, it lifts a claim.
func initAgain(n *Node, e *engine, req admin.InitRequest) (admin.InitAnswer, error) {
	answer, claim := admin.InitAnswer{ClusterID: e.identity.ClusterID}, refuseIfClaimed(n)
	switch {
	case claim == nil:
		return answer, outcome.Refuse("node %s is already a member of cluster %s, and nothing was changed: in a script, use --id %[2]s or --if-not-exists", n.cfg.NodeID, answer.ClusterID)
	case !req.Force || req.ClusterID != "" && req.ClusterID != answer.ClusterID:
		return answer, claim
	}

	setStanding(n, e, standing{})
	return answer, nil
}

func secondClusterFindings(n *Node) []admin.Finding {
	err := checkUnclaimed(n)
	if err == nil {
		return nil
	}
	return []admin.Finding{{
		Level: admin.LevelProblem, Urgency: admin.UrgencyNow, Kind: admin.KindSecondCluster, Subject: n.cfg.NodeID, Detail: err.Error(),
		Impact: "This cluster refuses folder changes and joins, and defers mail for users that it does not know.",
		Diagnosis: admin.Diagnose("claimed", n.cfg.NodeID+" belongs to a second cluster",
			admin.Do(secondClusterAdvice)),
	}}
}
