package failover

import (
	"context"

	"murder/cluster/admin"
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
		return checkDeclare(v, backend, replica)
	}

	if missing, _ := v.Count(replica); missing > 0 {
		return outcome.Refuse("%s still has %s that %s lacks, and a new machine cannot bring those back. First restore them "+
			"(docs/runbooks/failover.md#if-mailboxes-are-missing) or, if its disks are lost, give them up: murderctl backend forget %[1]s",
			replica, admin.Count(missing, "mailbox"), backend)
	}
	return checkReturn(v, replica, Request{Rejoin: true})
}

// SetReplica makes a joining server a backend's replica, or starts the job that does so once Cyrus runs there.
func (s *Service) SetReplica(ctx context.Context, backend, replica mbox.Server) (err error) {
	switch v := s.host.State(); {
	case !failedOverTo(v, replica, backend):
		_, err = s.setReplica(ctx, Request{Backend: string(backend), Replica: string(replica)})
	case !s.Rejoining(v, replica), hasCheckedUsers(v, replica): // those were on the lost machine
		_, err = s.submit(ctx, kindReturn, params{Backend: replica, Rejoin: true}, "backend join")
	}
	return err
}

func hasCheckedUsers(v *fsm.View, server mbox.Server) bool {
	job := statusOf(v, server, latestJobs(v)).Job
	return job != nil && job.Recovery != nil && job.Recovery.Checked > 0
}

// Rejoining reports whether a job is making a fenced server its successor's replica.
func (s *Service) Rejoining(v *fsm.View, server mbox.Server) bool {
	job := statusOf(v, server, latestJobs(v)).Job
	return v.Fenced(server) && hasRunningJob(v, server) && job != nil && job.Kind == kindReturn && job.params.Rejoin
}

// stepsIfLost says what to do about a fenced server that has lost its disks, and has no missing mailboxes.
func stepsIfLost(v *fsm.View, server mbox.Server) []admin.Step {
	if successor := v.Pair(server).Replacement(); successor != "" && rejoinObstacle(v, successor) == nil {
		return admin.NewReplicaSteps(server, successor)
	}
	return []admin.Step{admin.Run(admin.Suggest("backend remove", server))}
}
