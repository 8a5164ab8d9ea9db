package switchover

import (
	"fmt"

	"murder/cluster/backends"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// This file decides what the state of a pair allows. It does no I/O. The table in failover/decide/operation_allowed_test.go covers Target.

// Target returns the server that a backend can be switched over to, or why the state forbids it.
func Target(v *fsm.View, from mbox.Server) (mbox.Server, error) {
	pair := v.Pair(from)
	point := replication.Last(v, from, pair.Partner)
	measured := !point.Time.IsZero()
	switch {
	case pair.State == fsm.PairFailingOver, v.Fenced(pair.Primary()):
		return "", outcome.Refuse("the failover of %s is unfinished: see murderctl backend replica list", v.Active(from))
	case pair.Replaced():
		return "", outcome.Refuse("%s has failed over: see murderctl backend return", from)
	case pair.State == fsm.PairReplica:
		return "", outcome.Refuse("%s is a replica: to make it the active server, run murderctl backend switch-over %s", from, pair.Partner)
	case pair.State == fsm.PairSingle:
		return "", outcome.Refuse("%s has no replica: see docs/guides/replicas.md#set-up-a-replica", from)
	case measured && !point.Relayed:
		return "", outcome.Refuse("%v", errDirect(from))
	}

	if err := backends.CheckNoMoves(v, from); err != nil {
		return "", err
	}
	return pair.Partner, nil
}

// checkSeries refuses to leave an older series as the replica. A replica compiles each Sieve script, and refuses the mailbox if
// it lacks an extension, which stops replication (Cyrus 3.6.1: mailbox.c, mailbox_update_sieve).
func checkSeries(from, to mbox.Server, active, replica cyrusadmin.Version) error {
	if !active.OlderSeries(replica) {
		return nil
	}
	return fmt.Errorf("%s runs Cyrus %v, and as the replica it could refuse changes from %v on %s, which would stop replication: "+
		"upgrade %[1]s first, or move its users; see docs/guides/upgrade-cyrus.md", from, active, replica, to)
}

// errDirect refuses a pair whose old server would go on writing to the new one.
func errDirect(from mbox.Server) error {
	return fmt.Errorf("%s replicates directly, so the cluster cannot reverse its replication: "+
		"see docs/reference/backend-manual-setup.md#change-to-the-relay", from)
}

// openFacts describes a switchover that has not finished.
type openFacts struct {
	fsm.Switchover
	settling bool // it waits for move.settle
	switched bool
}

// replacedBy reports whether a request takes the place of this switchover, to start at once.
func (f openFacts) replacedBy(named mbox.Server, req Request) bool {
	return f.settling && named == f.From && req.Now && !req.Cancel
}

// check returns why a request that names one of its servers can neither follow nor cancel it.
func (f openFacts) check(named mbox.Server, req Request) error {
	switch {
	case named != f.From:
		return outcome.Refuse("the switchover from %s has not finished: follow it with murderctl backend switch-over %[1]s --yes", f.From)
	case req.Cancel && f.switched:
		return outcome.Refuse("the users are already on %s: to go back, run murderctl backend switch-over %[1]s", f.To)
	}
	return nil
}
