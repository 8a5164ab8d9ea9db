// Package replica holds this node's copy of the mailbox map: it applies what is committed, tells who follows of changes, and
// knows whether the copy may be relied upon.
package replica
