package pairstatus

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/syncrep"
	"murder/fsm"
	"murder/internal/mbox"
)

// judgeRedundancy adds whether the backend has a working replica. predecessor is from backends.Unreplicated.
func (s *Status) judgeRedundancy(v *fsm.View, predecessor mbox.Server, jobs map[mbox.Server]*pairjob.Job) {
	if s.State != StateActive {
		return
	}

	job := jobs[predecessor]
	s.situation = replication.Situation{Backend: mbox.Server(s.Backend), Replica: mbox.Server(s.Replica), Lag: s.Lag, Sync: s.Sync,
		Predecessor: predecessor, PredecessorPair: v.Pair(predecessor), Rejoining: job != nil && job.Kind == pairjob.KindReturn && !job.Finished}
	r := replication.Judge(s.situation)
	s.Redundancy, s.RedundancyReason = r.State, r.Reason
}

// judgeProtection adds whether acknowledged mail is on both servers. It follows judgeRedundancy, and barrier is from syncrep.Check.
func (s *Status) judgeProtection(barrier error) {
	const comparing = "its mailboxes are still being compared with the replica's"
	s.syncFails = barrier != nil && !errors.Is(barrier, syncrep.ErrUntested)
	switch {
	case s.Redundancy == replication.RedundancyLost:
		s.UnprotectedReason = s.RedundancyReason
	case s.syncFails, barrier != nil && s.Protection == nil:
		s.UnprotectedReason = barrier.Error()
	case s.Protection == nil && (s.Redundancy != replication.RedundancyOK || !s.Lag.Complete):
		s.UnprotectedReason = comparing
	case s.Protection != nil && s.Protection.Delay != "":
		s.UnprotectedReason = s.Protection.Delay
	case s.Protection != nil && s.Protection.Status == "out":
		s.UnprotectedReason = s.Protection.Cause
	case s.Protection != nil && s.Protection.Status != "in":
		s.UnprotectedReason = comparing
	case s.Lag != nil && s.Lag.BackendError != "":
		s.UnprotectedReason = "it does not respond"
	case s.Lag != nil && s.Lag.Unchecked != "":
		s.UnprotectedReason = s.Lag.Unchecked
	default:
		s.Protected = true
	}
	s.stalled = syncrep.IsStalled(barrier)
	s.Deferring = s.syncFails && !s.stalled && s.Sync == fsm.SyncRequire
}

// explainPending adds why the pair does not have the default mode yet. It follows judgeRedundancy.
func (s *Status) explainPending(v *fsm.View, obstacle error) {
	switch {
	case v.ClusterVersion() < fsm.Version8:
		s.UnprotectedReason = "it gets the mode prefer when the upgrade is finalized"
	case obstacle != nil && !s.LacksReplica():
		s.UnprotectedReason, s.staysOff = obstacle.Error(), true
	default:
		s.UnprotectedReason = cmp.Or(s.RedundancyReason, "it gets the mode prefer once its replica is known to be current")
	}
}

// DescribeSync is the mode and the protection for people, or "" if an operator has chosen off. After a failure it is the
// verdict on the acknowledged mail.
func (s Status) DescribeSync() string {
	switch verdict := s.Acknowledged; {
	case verdict != nil && verdict.Safe && s.FailingOver: // it is not known yet which mailboxes will switch
		return ""
	case verdict != nil && verdict.Dismissed:
		return "the report of lost mail was dismissed"
	case verdict != nil && s.State != StateActive && !s.FailingOver:
		return s.describeFailover()
	case verdict != nil:
		return verdict.Summary()
	case s.SyncPending:
		return "not protected yet"
	case s.Sync == fsm.SyncOff:
		return ""
	case s.Protected:
		return fmt.Sprintf("protected (%s)", s.Sync)
	case s.Deferring:
		return fmt.Sprintf("deferring mail (%s)", s.Sync)
	}
	return fmt.Sprintf("not protected (%s)", s.Sync)
}

// switchedAll reports whether the verdict is safe, and no failover has kept a mailbox from its users.
func (s Status) switchedAll() bool {
	return s.Acknowledged != nil && s.Acknowledged.Safe && s.Missing+s.LeftBehind == 0
}

// describeFailover is the verdict on a completed failover. It says nothing about what has happened to the successor since.
func (s Status) describeFailover() string {
	text := "At the failover of " + s.FencedAt.Format(time.DateTime+" MST") + ", "
	if s.switchedAll() {
		return text + "the replica had all acknowledged mail"
	}

	if n := max(s.Missing, s.LeftBehind); n > 0 {
		text += "users lost access to " + admin.Count(n, "set-aside or missing mailbox")
	} else {
		text += "acknowledged mail may have been lost"
	}
	if !s.Acknowledged.Safe {
		text += ". " + s.Acknowledged.Summary()
	}
	return text
}
