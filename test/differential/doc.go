// Package differential sends the same commands and deliveries to a single Cyrus server and to our frontend with two
// backends, and compares the results. docs/reference/limitations.md lists the intended differences.
//
// The same commands, and others that are hard on replication, also go to a synchronous pair, whose servers must stay equal.
//
// Build tag cyrus; see package cyrus for the requirements.
package differential
