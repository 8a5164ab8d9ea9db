// Package status says how the cluster is as a whole: which members answer, whether there is a quorum, and what an operator
// should do next.
package status
