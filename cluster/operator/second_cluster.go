package operator

import "murder/cluster/admin"

// inOtherCluster reports whether a node of another cluster may be responding at a coordinator's address.
func inOtherCluster(m admin.NodeStatus) bool {
	return m.Role == "coordinator" && m.ErrorCode == admin.CodeOtherCluster
}

const secondClusterImpact = "If it was reinstalled and runs a second cluster, mail for users who are created through it bounces. " +
	"Stop it, and see \"A second cluster\" in docs/guides/ansible.md."
