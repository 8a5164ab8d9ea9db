package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/consensus/replica"
)

// problem is the worst that an operator should know, and what to do about it; "" if all is well.
func problem(s admin.Status) string {
	var silent []string
	for _, m := range s.Nodes {
		if m.Suffrage == voter && m.Error != "" {
			silent = append(silent, m.ID+": "+m.Error)
		}
	}
	switch {
	case s.Voters > 0 && s.VotersUp < s.Quorum:
		next := cmp.Or(s.MovedAdvice(), `start them again; if they are permanently lost, run "murderd recover" on the one with the newest copy of the map`)
		return fmt.Sprintf("no quorum: %d of %d voters reachable (%s): %s", s.VotersUp, s.Voters, strings.Join(silent, ", "), next)
	case s.Leader == "":
		return "no leader is known at the moment"
	}
	for _, m := range s.Nodes {
		if m.Refused != "" && m.Suffrage == voter {
			return fmt.Sprintf("voter %s: %s", m.ID, m.Refused)
		}
	}
	if len(silent) > 0 {
		return fmt.Sprintf("voters not reachable: %s", strings.Join(silent, ", "))
	}
	for _, m := range s.Nodes {
		if m.Diverged {
			return fmt.Sprintf("the copy of the map on node %s differs from that of a majority of the voters: %s", m.ID, replica.DivergedHint)
		}
		if m.StalledSeconds > 0 {
			return fmt.Sprintf("node %s: %s: run murderctl doctor", m.ID, stalled(m))
		}
		if m.Disputed {
			return fmt.Sprintf("the copies of the map on node %s and on the leader differ, and there is no majority to determine which is correct: start the other voters, then run murderctl cluster verify", m.ID)
		}
	}
	if absent := blockedByAbsent(s); len(absent) > 0 {
		return fmt.Sprintf("the cluster version stays at %d because of unreachable nodes: %s: upgrade and start them, or remove them with murderctl node remove", s.Version, strings.Join(absent, ", "))
	}
	return ""
}

func stalled(m admin.NodeStatus) string {
	return fmt.Sprintf("its map is behind the leader's and has not advanced for %d s", m.StalledSeconds)
}

// blockedByAbsent are the nodes that keep the cluster version down and do not answer. One that answers is
// only waiting for its turn to be upgraded.
func blockedByAbsent(s admin.Status) []string {
	var ids []string
	for _, m := range s.Nodes {
		if m.Error != "" && slices.Contains(s.VersionBlockedBy, m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
