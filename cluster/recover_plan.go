package cluster

// RecoveryPlan compares the coordinators that are left after a loss of quorum. It embeds the local one, so that its
// JSON can be read as a Survivor on the others.
type RecoveryPlan struct {
	Survivor
	Others   []Survivor `json:"others"`
	Furthest string     `json:"furthest"` // the node to recover on
	Applied  bool       `json:"applied"`
}

// PlanRecovery chooses the node to recover on. In a tie it is the local one.
func PlanRecovery(here Survivor, others []Survivor) RecoveryPlan {
	best := here
	for _, s := range others {
		if s.Further(best) {
			best = s
		}
	}
	return RecoveryPlan{Survivor: here, Others: others, Furthest: best.NodeID}
}
