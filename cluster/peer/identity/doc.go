// Package identity says who a node is, and proves it: its role, its certificate, the cluster's own authority, and the files
// that keep them.
package identity
