package status

import (
	"cmp"
	"fmt"
	"slices"

	"murder/cluster/admin"
	"murder/fsm"
)

// maxUpgradeLag is how far behind a node may be, in entries, and still count as caught up under writes.
const maxUpgradeLag = 256

// CheckRollingUpgrade refuses a cluster in which a node of this release would not serve.
func CheckRollingUpgrade(s admin.Status) error {
	switch {
	case s.ClusterID == "" || s.Leader == "" || s.Version >= fsm.VersionServing: // without a leader, the log may not be replayed yet
		return nil
	case s.VersionPossible >= fsm.VersionServing:
		return fmt.Errorf("this release does not serve at cluster version %d: first run murderctl cluster finalize --yes", s.Version)
	}
	return fmt.Errorf("this release does not serve at cluster version %d, so a rolling upgrade is not possible: "+
		"stop all nodes, and then start all (docs/guides/upgrade.md#from-050-or-older)", s.Version)
}

// Wave is a set of nodes that are restarted at the same time.
type Wave struct {
	Kind  string   `json:"kind"` // learners, voter, leader
	Nodes []string `json:"nodes"`
}

// UpgradeOrder is the order of an upgrade: learners in waves of a fifth, then the followers among the voters one
// by one, and the leader last, so that the lead moves once. Nodes that run the version already are left
// out, but one that is still draining goes first of its kind.
//
// If any backend is replicated, agents restart one by one: a replica does not log in to MUPDATE, so the cluster cannot tell which
// two agents belong to a pair.
func UpgradeOrder(s admin.Status, to string, replicated bool) []Wave {
	var learners, voters []admin.NodeStatus
	for _, n := range s.Nodes {
		switch {
		case upgraded(n, to):
		case n.Suffrage == "voter":
			voters = append(voters, n)
		default:
			learners = append(learners, n)
		}
	}
	last := func(n admin.NodeStatus) int {
		switch {
		case n.ID == s.Leader:
			return 2
		case n.Draining:
			return 0
		}
		return 1
	}
	order := func(a, b admin.NodeStatus) int { return last(a) - last(b) }
	slices.SortStableFunc(learners, order)
	slices.SortStableFunc(voters, order)

	// Each role is counted separately, or a site with many other learners would restart all its frontends in one wave.
	var waves []Wave
	for _, role := range []string{"frontend", "agent", "coordinator"} {
		other := func(n admin.NodeStatus) bool { return n.Suffrage == "voter" || cmp.Or(n.Role, "frontend") != role }
		all := len(slices.DeleteFunc(slices.Clone(s.Nodes), other))
		size := max(1, (all+4)/5)
		if role == "agent" && replicated {
			size = 1
		}
		for part := range slices.Chunk(slices.DeleteFunc(slices.Clone(learners), other), size) {
			w := Wave{Kind: "learners"}
			for _, n := range part {
				w.Nodes = append(w.Nodes, n.ID)
			}
			waves = append(waves, w)
		}
	}
	for _, n := range voters {
		kind := "voter"
		if n.ID == s.Leader {
			kind = "leader"
		}
		waves = append(waves, Wave{Kind: kind, Nodes: []string{n.ID}})
	}
	return waves
}

// upgraded reports whether a node runs the version and serves.
func upgraded(n admin.NodeStatus, to string) bool {
	return n.Error == "" && n.Version == to && !n.Draining && n.State == "active"
}

// MayRestart says why a wave must not go down now, nil if it may: everybody else is there, close behind and
// alike, and the voters that stay are enough.
func MayRestart(s admin.Status, d admin.DigestReport, w Wave) error {
	if s.Leader == "" {
		return fmt.Errorf("no leader is known")
	}
	for _, n := range s.Nodes {
		own := slices.Contains(w.Nodes, n.ID)
		switch {
		case n.Error != "":
			return fmt.Errorf("node %s does not respond (%s): start it, or remove it with murderctl node remove", n.ID, n.Error)
		case n.Diverged, n.Disputed:
			return fmt.Errorf("the copy of the map on node %s differs from the others: see murderctl node list", n.ID)
		case !n.Synced || n.Lag > maxUpgradeLag:
			return fmt.Errorf("node %s is %d entries behind", n.ID, n.Lag)
		case n.Draining && !own && n.Suffrage == "voter":
			return fmt.Errorf("node %s is drained: undrain it, or restart it", n.ID)
		case n.AwaitsVote && !own && w.Kind != "learners":
			return awaitsVote(n)
		}
	}
	if w.Kind != "learners" && s.VotersUp-1 < s.Quorum {
		return fmt.Errorf("without node %s only %d of %d voters would be available, and %d are needed", w.Nodes[0], s.VotersUp-1, s.Voters, s.Quorum)
	}
	for _, n := range d.Nodes {
		if n.Error != "" {
			return fmt.Errorf("copy of the map on node %s: %s", n.Node, n.Error)
		}
	}
	if !d.Equal {
		return fmt.Errorf("the copies of the map are not equal at index %d: see murderctl cluster verify", d.Index)
	}
	return nil
}

// CheckUpgraded says why a node that was restarted does not count as upgraded yet.
func CheckUpgraded(n admin.NodeStatus, to string) error {
	switch {
	case n.Error != "":
		return fmt.Errorf("node %s does not respond: %s", n.ID, n.Error)
	case n.Version != to:
		return fmt.Errorf("node %s runs version %s, not %s", n.ID, n.Version, to)
	case n.Refused != "":
		return fmt.Errorf("node %s is refused by the cluster: %s", n.ID, n.Refused)
	case !n.Synced || n.Lag > maxUpgradeLag:
		return fmt.Errorf("node %s is %d entries behind", n.ID, n.Lag)
	case !upgraded(n, to):
		return fmt.Errorf("node %s is %s", n.ID, n.State)
	case n.AwaitsVote:
		return awaitsVote(n)
	}
	return nil
}

func awaitsVote(n admin.NodeStatus) error {
	return fmt.Errorf("node %s should become a voter but does not vote yet: it must stay caught up for cluster.promote_after, and cluster.voters must be the same on all coordinators", n.ID)
}
