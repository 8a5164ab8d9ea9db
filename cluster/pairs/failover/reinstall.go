package failover

import (
	"context"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// A backend token makes its host a replica. If the host has the name of a server that has failed over, it is a new machine in that
// server's place. It then becomes the replica by a return with Rejoin, which copies all mail, and loses none if the host is not
// empty after all.

// failedOverTo is false while that failover is unfinished.
func failedOverTo(v *fsm.View, server, successor mbox.Server) bool {
	pair := v.Pair(server)
	return pair.Replaced() && pair.Partner == successor
}

// CheckReplica returns why a joining server, registered or not, cannot become a backend's replica.
func (s *Service) CheckReplica(v *fsm.View, backend, replica mbox.Server) error {
	if !failedOverTo(v, replica, backend) {
		return decide.CheckDeclare(v, backend, replica)
	}

	if missing, _ := v.Count(replica); missing > 0 {
		return outcome.Refuse("%s still has %s that %s lacks, and a new machine cannot bring those back. First restore them "+
			"(docs/runbooks/failover.md#if-mailboxes-are-missing) or, if its disks are lost, give them up: murderctl backend forget %[1]s",
			replica, admin.Count(missing, "mailbox"), backend)
	}
	return decide.CheckReturn(v, pairjob.Params{Backend: replica, Rejoin: true})
}

// SetReplica makes a joining server a backend's replica, or starts the job that does so once Cyrus runs there.
func (s *Service) SetReplica(ctx context.Context, backend, replica mbox.Server) error {
	v := s.host.State()
	if !failedOverTo(v, replica, backend) {
		_, err := s.setReplica(ctx, Request{Backend: string(backend), Replica: string(replica)})
		return err
	}

	// Users that the job has checked were on the lost machine.
	if job := pairjob.Latest(v)[replica]; s.Rejoining(v, replica) && (job.Recovery == nil || job.Recovery.Checked == 0) {
		return nil
	}
	return pairjob.Submit(ctx, s.host, s.cfg.Jobs, pairjob.KindReturn, pairjob.Params{Backend: replica, Rejoin: true}, "backend join")
}

// Rejoining reports whether a job is making a fenced server its successor's replica.
func (s *Service) Rejoining(v *fsm.View, server mbox.Server) bool {
	job := pairjob.Latest(v)[server]
	return v.Fenced(server) && pairjob.IsRunning(v, server) && job != nil && job.Kind == pairjob.KindReturn && job.Params.Rejoin
}
