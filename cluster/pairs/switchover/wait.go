package switchover

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
)

var callWait = service.Method[uint32, time.Duration]{Name: "switch-over-wait", Access: service.AnyMember}

// This file is about a switchover that waits for MTA queues (package mtawait).

// settling reports whether a job was submitted with a wait, and has not started.
func settling(v *fsm.View, id uint32) bool {
	job, _ := v.Job(id)
	it, _ := v.JobItem(fsm.ItemID{Job: id})
	return job.Limits.Delay > 0 && it.State == fsm.ItemWaiting && it.Attempts == 0
}

// remainingWait runs on the leader, because the replicated clock stands still while the cluster is idle.
func (s *Service) remainingWait(_ context.Context, _ identity.Member, id uint32) (time.Duration, error) {
	term, err := s.host.Leading()
	if err != nil {
		return 0, err
	}

	job, _ := s.host.State().Job(id)
	return time.Duration(job.NextStart-min(job.NextStart, term.LeaseClock())) * time.Millisecond, nil
}

// startOf returns Status.StartsAt.
func (s *Service) startOf(ctx context.Context, id uint32) time.Time {
	if !settling(s.host.State(), id) {
		return time.Time{}
	}

	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	left, err := callWait.Leader(ctx, s.host, id)
	if err != nil {
		return time.Time{}
	}
	return time.Now().Add(left).Round(time.Second)
}

// withdraw cancels a waiting switchover, and returns when another can take its place. A job's wait cannot be shortened.
func (s *Service) withdraw(ctx context.Context, waiting fsm.Switchover) error {
	if err := s.cfg.Jobs.Abort(ctx, waiting.ID.Job); err != nil {
		return err
	}

	for {
		changed, v := s.host.Changed(), s.host.State()
		if open, _ := v.SwitchoverOf(waiting.From); open.ID != waiting.ID {
			_, err := Target(v, waiting.From) // it may just have switched
			return err
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("the waiting switchover was canceled, but has not stopped yet; repeat the command: %w", ctx.Err())
		}
	}
}
