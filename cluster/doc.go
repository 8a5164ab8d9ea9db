// Package cluster makes one member of a cluster: it starts and stops a node, brings it in, hands its requests to whoever
// leads, and lets another lead when it stops or is lost.
//
// A Node is all of that for one process. It satisfies the small interfaces that the protocol packages
// declare: Write, Barrier, View, Changes, Synced, Leader. Each job that needs no whole node has a package of its own
// below this one. Features attach to a node as services (package service, services.go).
//
// What happens to a write: the node numbers it (commit.Proposer) and carries it to the leader over a link (forward.go,
// transport.Link), or hands it over at once when it leads itself. The leader puts many of them into one log entry
// (commit.Batcher), every copy applies the entry (replica), the leader tells the node that it is committed
// (commit.Notifier), and the answer goes back and waits until that node's own copy has come as far. A write that was
// under way when the leader was lost is sent again under the same number, and the state machine remembers what it decided.
//
// For a linearizable read (read.go) the leader asks the other voters whether it still leads, or lets the read ride
// an entry of the log (commit.Reader). Raft's own VerifyLeader is not used: it counts the answers of learners
// towards a majority of voters.
//
// A leader that stops hands over first (drain.go, transfer.go); for one whose process has ended another voter stands in
// at once (package election); for one that only falls silent raft's timeouts have to pass.
//
// Locks, in the order in which they may be taken: those of Node, transport.LinkSet, transport.Link, commit.Batcher,
// commit.Notifier, replica.Replica. No lock is held while waiting for the network, the disk or raft.
//
// Start order: cluster port bound, identity and keys read, replica, stores, raft, leadership watch,
// links, announcement. Stopping goes the other way, after leadership has been handed over.
package cluster
