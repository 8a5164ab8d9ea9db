package operator

import (
	"strings"

	"murder/cluster/admin"
)

// inOtherCluster reports whether a node of another cluster may be responding at a coordinator's address. If both clusters have the
// same ID, only the CA differs (identity.Keys.Verify).
func inOtherCluster(m admin.NodeStatus) bool {
	return m.Role == "coordinator" && (strings.Contains(m.Error, " belongs to cluster ") || strings.Contains(m.Error, "not issued by a trusted CA"))
}

const secondClusterImpact = "If it was reinstalled and runs a second cluster, mail for users who are created through it bounces. " +
	"Stop it, and see \"A second cluster\" in docs/guides/automation.md."
