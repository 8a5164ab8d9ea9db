// Package backup works with backup files of the cluster state: it saves them on a schedule, applies retention, and
// verifies, exports and compares them without a running cluster. Restoring is in package operator.
package backup
