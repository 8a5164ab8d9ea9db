// Package operations is a randomized test of running a site: real Cyrus backends behind a cluster, with users,
// administrators, an operator who follows whatever murderctl recommends, and faults.
//
// A seed yields a script: a configuration and a list of steps, one per line. After every step the test checks that
//
//   - no acknowledged message is destroyed, unless the only disk that had it was lost;
//   - with sync=require, the replica has each message when it is acknowledged, and shows it after a failover;
//   - whenever the cluster says that a pair is protected, or that no acknowledged mail is missing, the replica has it all;
//   - otherwise trace lists the deliveries that have one copy, and doctor reports lost mail after the failover;
//   - after a safe failover, or a switchover, clients see every other acknowledged change too (on real Cyrus: see begin-changes);
//   - the retry of a message that its user already has adds no copy (on real Cyrus);
//   - a move switches a user only when the target's replica has their earlier mail;
//   - no mail for an existing user bounces;
//   - no user can read another's mail without a right to it;
//   - no UID names two messages;
//   - whatever a finished backup has seen can be restored until it expires, without a duplicate (on real Cyrus: see backups);
//   - only a backend that has lost data is reported as restored, and the relay then passes none of its mail.
//
// The step await-replica also checks that the fault of one host stops neither mail nor its replication. The step
// await-protected checks that a synchronous pair recovers without the operator, as does the end of each script.
//
// At the end the test repairs the faults and follows doctor's advice. That must lead to a state in which doctor finds no problem,
// and every user receives mail and sees all of it.
//
// A failing script is shrunk, and printed. Any step can be removed, because a step that does not apply is skipped. To replay
// a script, save it and set MURDER_SCRIPT; to keep it as a regression test, put it in testdata/soak. Those in
// testdata/sync must fail with a build that acknowledges early.
//
// TestOutages, TestDurableKills, TestDurableZoneLoss and the benchmarks use the same site, under continuous load.
package operations
