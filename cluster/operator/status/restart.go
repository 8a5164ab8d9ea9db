package status

import (
	"errors"
	"fmt"
	"strings"

	"murder/cluster/admin"
)

// CheckVoter says why a rolling restart must not continue from the node that reports s to the next coordinator, or returns nil.
// Frontends and agents only have to be members. Fewer than three voters never have one to spare, so it is enough that all work.
func CheckVoter(s admin.Status) error {
	own, member := s.Member(s.Node)
	leader, _ := s.Member(s.Leader)
	switch {
	case !member || s.ClusterID == "":
		return errors.New("this node is not a member of a cluster")
	case own.Role == "frontend" || own.Role == "agent":
		return nil
	case leader.Raft != "leader":
		return errors.New("this node reaches no leader")
	}
	if err := checkFollows(own, leader); err != nil {
		return err
	}

	working := 0
	var reasons []string
	for _, n := range s.Nodes {
		if n.Suffrage != voter && (!n.AwaitsVote || n.Error != "") {
			continue
		}
		if err := checkFollows(n, leader); err != nil {
			reasons = append(reasons, err.Error())
			continue
		}
		working++
	}
	if working <= s.Quorum && len(reasons) > 0 {
		return fmt.Errorf("stopping another coordinator could lose the quorum: %s", strings.Join(reasons, "; "))
	}
	return nil
}

// checkFollows says why the quorum cannot rely on a coordinator, or returns nil.
func checkFollows(n, leader admin.NodeStatus) error {
	switch {
	case n.Error != "":
		return fmt.Errorf("node %s does not respond", n.ID)
	case n.Refused != "":
		return fmt.Errorf("node %s is refused by the cluster", n.ID)
	case n.AwaitsVote:
		return awaitsVote(n)
	case n.Leader != leader.ID || n.Term != leader.Term:
		return fmt.Errorf("node %s does not follow the leader", n.ID)
	case n.Diverged, n.Disputed:
		return fmt.Errorf("the copy of the map on node %s differs from the others", n.ID)
	case !n.Synced || n.Lag > maxUpgradeLag || n.StalledSeconds > 0:
		return fmt.Errorf("node %s is %d entries behind", n.ID, n.Lag)
	case n.Draining: // it may be shutting down
		return fmt.Errorf("node %s is drained", n.ID)
	}
	return nil
}
