package jobs

import (
	"context"
	"time"

	"murder/cluster/consensus/lead"
	"murder/fsm"
	"murder/internal/sleep"
)

const (
	keepDrafts   = 10 * time.Minute // since the last change: the submitter is gone
	keepFinished = 30 * 24 * time.Hour

	idleInterval = 500 * time.Millisecond // between rounds when nothing prompts one
	minInterval  = 10 * time.Millisecond  // so that a stream of mailbox writes does not cause a round each
)

// watch runs rounds until ctx ends. While a job is pending, every change of the state prompts a round; otherwise jobs
// cost the node two cheap rounds a second.
func (r *Runner) watch(ctx context.Context, round func()) {
	for {
		changed := r.host.Changed()
		round()
		r.awaitWork(ctx, changed)
		if !sleep.For(ctx, minInterval) {
			return
		}
	}
}

// awaitWork returns after a change that leaves a job pending, or after idleInterval. Users may be waiting for a new job.
func (r *Runner) awaitWork(ctx context.Context, changed <-chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, idleInterval)
	defer cancel()
	for busy := pending(r.host.State()); ; {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}

		changed = r.host.Changed()
		if busy || pending(r.host.State()) || !sleep.For(ctx, idleInterval/10) {
			return
		}
	}
}

func pending(v *fsm.View) bool {
	for j := range v.Jobs {
		if j.Pending()+j.Items[fsm.ItemCleaning] > 0 {
			return true
		}
	}
	return false
}

// schedule is the leader task. It keeps no state of its own: a new leader continues from the tables.
func (r *Runner) schedule(ctx context.Context, term *lead.Term) {
	r.watch(ctx, func() {
		for {
			v := r.host.State()
			c := r.next(v, term.LeaseClock(), r.host.Now(), func(v *fsm.View) string { return r.pickWorker(v, term) })
			if c == nil {
				return
			}
			if err := r.host.Propose(ctx, c); err != nil {
				// Usually a race with a worker or an operator. The next round starts from the new state.
				r.host.Log.Debug("job command not applied", "err", err)
				return
			}
			if update, ok := c.(fsm.UpdateJobItem); ok && update.Action == fsm.ExpireItem {
				j, _ := v.Job(update.ID.Job)
				it, _ := v.JobItem(update.ID)
				r.auditEnd(j, it, update.Action, "its worker, "+it.Worker+", stopped responding")
			}
		}
	})
}

// next returns the leader's next command, or nil if there is nothing to do. Older jobs go first.
func (r *Runner) next(v *fsm.View, clock uint64, now time.Time, worker func(*fsm.View) string) fsm.Command {
	for it := range v.RunningJobItems {
		if it.Due <= clock {
			return fsm.UpdateJobItem{ID: it.ID, IfVersion: it.Version, Action: fsm.ExpireItem}
		}
	}
	for j := range v.Jobs {
		if action := housekeeping(j, clock, now); action != 0 {
			return fsm.ControlJob{Job: j.ID, Action: action}
		}
		if j.Items[fsm.ItemWaiting]+j.Items[fsm.ItemRetained] == 0 {
			continue
		}
		it, ok := v.NextJobItem(j, clock)
		switch {
		case !ok:
		case j.State == fsm.JobAborted && it.Attempts == 0:
			return fsm.ControlJob{Job: j.ID, Action: fsm.DropItems, From: it.ID.N, Count: fsm.JobBatch}
		default:
			return fsm.UpdateJobItem{ID: it.ID, IfVersion: it.Version, Action: fsm.AssignItem, Worker: worker(v), After: millis(r.cfg.Lease)}
		}
	}
	return nil
}

// housekeeping returns what the passing of time does to a job, or 0.
func housekeeping(j fsm.Job, clock uint64, now time.Time) fsm.JobAction {
	switch {
	case j.State == fsm.JobRemoved:
		if j.Len() > 0 {
			return fsm.RemoveJob
		}
	case j.State == fsm.JobDraft:
		if clock > j.Updated+millis(keepDrafts) {
			return fsm.RemoveJob
		}
	case j.Pending() == 0:
		if j.Retained() == 0 && clock > j.Updated+millis(keepFinished) {
			return fsm.RemoveJob
		}
	case j.State == fsm.JobRunning && !inWindow(j.Limits, now):
		return fsm.SleepJob
	case j.State == fsm.JobSleeping && inWindow(j.Limits, now):
		return fsm.WakeJob
	}
	return 0
}

// inWindow uses the leader's local time. A window may span midnight.
func inWindow(l fsm.JobLimits, now time.Time) bool {
	minute := uint32(now.Hour()*60 + now.Minute())
	if l.WindowStart < l.WindowEnd {
		return minute >= l.WindowStart && minute < l.WindowEnd
	}
	return minute >= l.WindowStart || minute < l.WindowEnd
}

// pickWorker returns the healthy coordinator with the fewest running items. The leader works only if there is no other,
// so that jobs do not slow down its writes. One that misses more servers of pairs than the leader has a bad link.
func (r *Runner) pickWorker(v *fsm.View, term *lead.Term) string {
	var unreached uint64
	if r.host.PairsReached != nil {
		_, servers := r.host.PairsReached()
		unreached = uint64(len(servers))
	}

	load := make(map[string]int)
	for it := range v.RunningJobItems {
		load[it.Worker]++
	}
	best := term.ID
	for rec := range v.Nodes {
		p, _ := term.Position(rec.ID)
		healthy := rec.Role == fsm.RoleCoordinator && rec.State == fsm.NodeActive && p.KeepsUp(0) && p.Unreached <= unreached
		if healthy && rec.ID != term.ID && (best == term.ID || load[rec.ID] < load[best]) {
			best = rec.ID
		}
	}
	return best
}
