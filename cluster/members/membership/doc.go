// Package membership decides, on the leader, who takes part in the cluster, which coordinators vote, which dead nodes are
// removed, and when the cluster version is raised.
package membership
