// Package storage keeps the log and the snapshots of a node on its disk, and finds damaged files, a disk that hangs and one
// that is nearly full.
package storage
