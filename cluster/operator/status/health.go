package status

import (
	"fmt"
	"time"

	"murder/cluster/admin"
)

const certWarning = 7 * 24 * time.Hour

// Health reports whether the cluster as a whole could stand the loss of one more voter.
func Health(s admin.Status, now time.Time) admin.Health {
	var h admin.Health
	h.Add("leader", s.Leader != "", s.Leader)
	h.Add("quorum", s.VotersUp >= s.Quorum && s.Voters > 0, fmt.Sprintf("%d of %d voters, %d needed", s.VotersUp, s.Voters, s.Quorum))
	h.Add("a voter to spare", s.VotersUp > s.Quorum, "")
	if absent := blockedByAbsent(s); len(absent) > 0 {
		h.Add("cluster version", false, fmt.Sprintf("blocked by %v", absent))
	}
	for _, m := range s.Nodes {
		if m.Diverged {
			h.Add("copy of "+m.ID, false, "differs from that of a majority of the voters")
		}
		if m.Disputed {
			h.Add("copy of "+m.ID, false, "differs from the leader's, and it is not known which is correct")
		}
		switch {
		case m.StalledSeconds > 0:
			h.Add("copy of "+m.ID, false, stalled(m))
		case m.Error != "" && m.Suffrage != voter: // it may just be switched off
			h.Add("copy of "+m.ID, true, "unknown: the node is unreachable")
		}
		for _, f := range m.Findings {
			if f.Kind == "migration" && f.Level == admin.LevelProblem {
				h.Add("migration", false, f.Detail)
			}
		}
		if !m.CertExpires.IsZero() && m.CertExpires.Sub(now) < certWarning {
			h.Add("certificate of "+m.ID, false, "expires "+m.CertExpires.Format(time.RFC3339))
		}
	}
	return h
}
