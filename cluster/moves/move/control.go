package move

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin/names"
	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// The values of Control.Action.
const (
	Pause  = "pause"
	Resume = "resume"
	Retry  = "retry"
	Abort  = "abort"
)

// Control changes a plan. Retry and Abort can also name a single move.
type Control struct {
	ID     string `json:"id"` // a plan's number, a move's number, a user or a mailbox
	Action string `json:"action"`
	// For Retry: another partition, and permission to delete a copy at the target that the move has not made.
	Partition      string `json:"partition,omitempty"`
	DiscardCopy    bool   `json:"discard_copy,omitempty"`
	Force          bool   `json:"force,omitempty"`            // with DiscardCopy, for a single move: even if mail is lost
	ByDay          bool   `json:"by_day,omitempty"`           // as in Options
	SyncLogCleared bool   `json:"sync_log_cleared,omitempty"` // as in Options
	By             string `json:"by,omitempty"`
}

// find returns the move with a number, or the latest move of a user or a shared mailbox.
func (s *Service) find(v *fsm.View, id string) (found fsm.JobItem, err error) {
	if n, ok := parseID(id); ok {
		if j, _ := v.Job(n.Job); isPlan(j) {
			if it, ok := v.JobItem(n); ok {
				return it, nil
			}
		}
	}

	latest := make(map[mbox.Name]fsm.JobItem)
	eachMove(v, func(it fsm.JobItem) { latest[mbox.Name(it.Name)] = it })
	name, err := names.Resolve(s.namespace(), id, func(name mbox.Name) bool { return latest[name].Name != "" })
	if err != nil {
		return found, err
	}

	found = latest[name]
	if found.Name == "" {
		return found, outcome.Refuse("there is no move %q: murderctl move status lists the plans", id)
	}
	return found, nil
}

// inboxOf also accepts user/LOGIN, which a list for mailbox create may need.
func inboxOf(ns mbox.Namespace, login string) (mbox.Name, error) {
	user, err := ns.Canonical(strings.TrimPrefix(login, "user/"))
	if err != nil {
		return "", outcome.Refuse("%q is not a user name: %v", login, err)
	}
	return ns.Inbox(user), nil
}

// planNumbered returns the plan that id names, if it is a plain number.
func planNumbered(v *fsm.View, id string) (j fsm.Job, isNumber bool, err error) {
	n, notNumber := strconv.ParseUint(id, 10, 32)
	if isNumber = notNumber == nil; !isNumber {
		return j, false, nil
	}
	if j, _ = v.Job(uint32(n)); !isPlan(j) {
		err = outcome.Refuse("there is no plan %s: murderctl move status lists the plans", id)
	}
	return j, true, err
}

// control applies a request, and returns the plan afterwards.
func (s *Service) control(ctx context.Context, c Control) (PlanStatus, error) {
	v, err := s.admin.Begin(ctx, operation)
	if err = cmp.Or(err, checkPartition(c.Partition)); err != nil {
		return PlanStatus{}, err
	}
	j, wholePlan, err := planNumbered(v, c.ID)
	switch {
	case err != nil:
	case c.Force && (wholePlan || !c.DiscardCopy):
		err = outcome.Refuse("--force needs --discard-copy, and a single move such as 17.3")
	case wholePlan:
		err = s.controlPlan(ctx, v, j, c)
	default:
		var it fsm.JobItem
		if it, err = s.find(v, c.ID); err == nil {
			j.ID, err = it.ID.Job, s.controlMove(ctx, s.awaitRetryPause(ctx, it), c)
		}
	}
	if err != nil {
		return PlanStatus{}, err
	}
	s.host.Log.Info("an operator has changed a plan", "plan", j.ID, "action", c.Action, "subject", c.ID, "by", c.By)
	p, _ := PlanOf(s.host.State(), j.ID, 0)
	return p, nil
}

// attemptLimit exceeds an attempt's wait for a replica.
const attemptLimit = 20 * time.Second

// awaitRetryPause returns a move that keeps being retried, as it is between two attempts. Only then can it be changed.
func (s *Service) awaitRetryPause(ctx context.Context, it fsm.JobItem) fsm.JobItem {
	ctx, cancel := context.WithTimeout(ctx, attemptLimit)
	defer cancel()

	for it.State == fsm.ItemRunning && it.Error != "" && ctx.Err() == nil {
		changed := s.host.Changed()
		if now, _ := s.host.State().JobItem(it.ID); now.Version > it.Version {
			it = now
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return it
}

func (s *Service) controlPlan(ctx context.Context, v *fsm.View, j fsm.Job, c Control) (err error) {
	switch c.Action {
	case Pause, Resume:
		if j.State == fsm.JobAborted {
			return outcome.Refuse("plan %d has been aborted", j.ID)
		}
		if c.Action == Pause {
			return s.runner.Pause(ctx, j.ID)
		}
		return s.runner.Resume(ctx, j.ID)
	case Abort:
		return s.runner.Abort(ctx, j.ID)
	case Retry:
		err = outcome.Refuse("plan %d has no failed move that can be retried", j.ID)
		v.JobItems(fsm.ItemID{Job: j.ID}, func(it fsm.JobItem) bool {
			if it.State != fsm.ItemFailed || it.Step == StepSuspect {
				return true
			}
			err = s.controlMove(ctx, it, c)
			return err == nil
		})
		return err
	}
	return outcome.Refuse("unknown action %q", c.Action)
}

func (s *Service) controlMove(ctx context.Context, it fsm.JobItem, c Control) error {
	id, p, report := backends.MoveID(it.ID), decode[progress](it.Data), it.ItemReport
	switch {
	case c.Action == Pause || c.Action == Resume:
		return outcome.Refuse("only a whole plan can be paused: murderctl move %s %d", c.Action, it.ID.Job)
	case c.Action != Retry && c.Action != Abort:
		return outcome.Refuse("unknown action %q", c.Action)
	case succeeded(it):
		return outcome.Refuse("move %s is done; to reverse it: murderctl move undo %s", id, id)
	case it.State == fsm.ItemAborted:
		return outcome.Refuse("move %s has been aborted", id)
	case it.State == fsm.ItemRunning || it.Pinned:
		return outcome.Refuse("move %s is running: wait, or stop it first with murderctl move pause %d", id, it.ID.Job)
	case c.Action == Abort:
		p.Abort, report.Pinned = true, true // also in a paused plan
	case it.Step == StepSuspect:
		return outcome.Refuse("move %s has been switched and cannot be repeated: compare the two copies, then close it with murderctl move abort %s", id, id)
	default:
		p.Partition, p.Discard, p.ByDay = cmp.Or(c.Partition, p.Partition), c.DiscardCopy, p.ByDay || c.ByDay
		p.Abort, p.Force, p.SyncLogCleared = false, c.Force, p.SyncLogCleared || c.SyncLogCleared
	}
	if m, _ := it.Move(); c.SyncLogCleared {
		v := s.host.State()
		if err := s.clearLinks(ctx, v, Request{Name: m.Name, From: v.MoveEnd(m.From), To: v.MoveEnd(m.To)}); err != nil {
			return err
		}
	}
	p.DownSince = 0
	report.Data, report.Error = encode(p), ""
	err := s.host.Propose(ctx, fsm.UpdateJobItem{ID: it.ID, IfVersion: it.Version, Action: fsm.ReopenItem, Report: report})
	if refusal, ok := errors.AsType[*commit.RefusedError](err); ok && refusal.Refusal == fsm.RefusedChanged {
		return outcome.Refuse("move %s has just changed: see murderctl move show %s", id, id)
	}
	return err
}
