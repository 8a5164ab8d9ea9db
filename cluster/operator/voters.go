package operator

import (
	"slices"

	"murder/cluster/admin"
)

// missingVoters reports fewer voters than the leader's cluster.voters, unless a coordinator is about to get its vote.
func (f *finder) missingVoters(s admin.Status) {
	leader, _ := s.Member(s.Leader)
	coming := slices.ContainsFunc(s.Nodes, func(m admin.NodeStatus) bool { return m.AwaitsVote && m.Error == "" })
	if s.Voters < leader.WantedVoters && !coming {
		f.problem("settings", "cluster.voters",
			admin.Diagnose("few-voters", "The cluster has too few voters", admin.Run("murderctl node list"),
				admin.Do("start, promote or join the missing coordinators")),
			"is %d, but the cluster has only %s", leader.WantedVoters, admin.Count(s.Voters, "voter"))
	}
}
