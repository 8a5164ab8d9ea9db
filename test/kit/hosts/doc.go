// Package hosts gives each host of a test site its own network namespace, and injects faults into the network between them.
// It needs root on Linux, and a test process that was started by Isolated.
//
// A killed process on loopback resets its connections, so its peers notice at once. A dead host does not.
package hosts
