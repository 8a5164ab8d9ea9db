package move

import (
	"cmp"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

func isPlan(j fsm.Job) bool {
	return j.Kind == jobKind && j.State != fsm.JobDraft && j.State != fsm.JobRemoved
}

// Plans returns the totals of all plans, oldest first.
func Plans(v *fsm.View) []PlanStatus {
	list := []PlanStatus{}
	for j := range v.Jobs {
		if isPlan(j) {
			list = append(list, totals(v, j))
		}
	}
	return list
}

func totals(v *fsm.View, j fsm.Job) PlanStatus {
	p := PlanStatus{
		ID: j.ID, Title: j.Title, By: j.By, Created: time.Unix(j.Created, 0), Limits: decode[Options](j.Params).Limits,
		Total: int(j.Len()), Waiting: int(j.Items[fsm.ItemWaiting]), Running: int(j.Items[fsm.ItemRunning]), Done: int(j.Done()),
		Failed: int(j.Items[fsm.ItemFailed]), Aborted: int(j.Items[fsm.ItemAborted]), Leftovers: int(j.Retained()),
		Cleaning: int(j.Items[fsm.ItemCleaning]), Bytes: j.Size, BytesDone: j.Progress, BusySeconds: float64(j.Busy) / 1000,
	}
	switch {
	case p.Finished() && p.Failed > 0:
		p.State = PlanFailed
	case p.Finished() && p.Aborted > 0 && (j.State == fsm.JobAborted || p.Done == 0):
		p.State = PlanAborted
	case p.Finished():
		p.State = PlanDone
	case j.State == fsm.JobAborted:
		p.State = PlanAborting
	default:
		p.State = map[fsm.JobState]string{fsm.JobRunning: PlanRunning, fsm.JobSleeping: PlanSleeping, fsm.JobPaused: PlanPaused}[j.State]
	}
	if p.State == PlanRunning && p.Running == 0 && j.NextStart > v.Clock() {
		p.StartsInSeconds = float64(j.NextStart-v.Clock()) / 1000
	}
	if left, known := jobs.TimeLeft(j); known {
		p.SecondsLeft = new(left.Seconds())
	}
	return p
}

// PlanOf returns a plan with at most limit of its moves.
func PlanOf(v *fsm.View, id uint32, limit int) (PlanStatus, bool) {
	j, ok := v.Job(id)
	if !ok || !isPlan(j) {
		return PlanStatus{}, false
	}
	p := totals(v, j)
	var holds []int64
	var groups [4][]fsm.JobItem // failed, running, waiting after an attempt or done with notes, the rest
	v.JobItems(fsm.ItemID{Job: id}, func(it fsm.JobItem) bool {
		group := 3
		switch {
		case it.State == fsm.ItemFailed:
			group = 0
		case it.State == fsm.ItemRunning:
			group = 1
		case it.State == fsm.ItemWaiting && it.Attempts > 0, succeeded(it) && it.Error != "":
			group = 2
		}
		if succeeded(it) {
			done := decode[progress](it.Data)
			if holds = append(holds, done.HeldFor); done.Caveats != 0 {
				group = 2
			}
		}
		if it.State <= fsm.ItemFailed {
			p.Retries += int(it.Failures)
		}
		if len(groups[group]) < limit {
			groups[group] = append(groups[group], it)
		}
		return true
	})
	listed := slices.Concat(groups[:]...)
	for _, it := range listed[:min(len(listed), limit)] {
		p.Moves = append(p.Moves, statusOf(v, it))
	}
	p.Omitted = p.Total - len(p.Moves)
	if len(holds) > 0 {
		slices.Sort(holds)
		p.HoldMedianSeconds, p.HoldLongestSeconds = float64(holds[len(holds)/2])/1000, float64(holds[len(holds)-1])/1000
	}
	return p, true
}

func succeeded(it fsm.JobItem) bool { return it.State == fsm.ItemDone || it.State >= fsm.ItemRetained }

func statusOf(v *fsm.View, it fsm.JobItem) Status {
	m, _ := it.Move()
	spec, p := decode[params](it.Params), decode[progress](it.Data)
	s := Status{
		ID: backends.MoveID(it.ID), Name: spec.Name, Mailbox: m.Name, From: v.CurrentName(m.From), To: v.CurrentName(m.To),
		Partition: cmp.Or(p.Partition, spec.Partition), Step: it.Step, Attempts: int(it.Attempts),
		Bytes: it.Size, BytesDone: it.Progress, HoldSeconds: float64(p.HeldFor) / 1000, Error: it.Error,
	}
	s.Notes = p.Caveats.describe(s.Name, s.From, s.To)
	if p.Since > 0 {
		s.Since = time.UnixMilli(p.Since)
	}
	switch {
	case succeeded(it):
		s.Step, s.Error = StepDone, cmp.Or(it.Error, p.Differences)
		if it.State != fsm.ItemDone && p.CleanupAt > 0 {
			s.LeftoversUntil = time.UnixMilli(p.CleanupAt)
		}
	case it.State == fsm.ItemAborted:
		s.Step = StepAborted
	case it.State == fsm.ItemFailed && it.Step == StepSuspect:
		s.Next = "murderctl move abort " + s.ID
	case it.State == fsm.ItemFailed:
		s.Step, s.Next = StepFailed, retryCommand(it.ID, p.Needs)
	case it.State == fsm.ItemRunning:
		s.Step, s.Worker = cmp.Or(it.Step, fsm.MoveCopying), it.Worker
	case !it.Pinned:
		s.Step = StepWaiting
	}
	return s
}

// eachMove walks the moves of all plans, oldest first.
func eachMove(v *fsm.View, visit func(fsm.JobItem)) {
	for j := range v.Jobs {
		if isPlan(j) {
			v.JobItems(fsm.ItemID{Job: j.ID}, func(it fsm.JobItem) bool { visit(it); return true })
		}
	}
}

// LastMoved returns when each inbox or shared mailbox was last moved. Plans are kept for 30 days.
func LastMoved(v *fsm.View) map[mbox.Name]time.Time {
	moved := make(map[mbox.Name]time.Time)
	eachMove(v, func(it fsm.JobItem) {
		if succeeded(it) {
			moved[mbox.Name(it.Name)] = time.UnixMilli(decode[progress](it.Data).Since)
		}
	})
	return moved
}
