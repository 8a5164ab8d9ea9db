// Package cutover is the operator's side of a migration from a Cyrus Murder: the checks before each step, what each
// backend would change in the map, and the packet rules that redirect backends. It runs in a client of the admin API.
// The node's side is package migration.
package cutover
