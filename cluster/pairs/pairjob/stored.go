// Package pairjob has what the jobs of a failover and of a return share: their stored data (stored.go), how one replaces the other
// (submit.go), and their changes to a pair's state (transitions.go) and to the map (mailboxes.go).
package pairjob

import (
	"encoding/json"
	"iter"
	"strconv"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// The kinds of job.
const (
	KindFailover = "fail-over"
	KindReturn   = "return"
)

// The steps of a failover, and then those of a return.
const (
	StepFencing   = "fencing"
	StepPreparing = "preparing"
	StepSwitching = "switching"

	StepWaiting    = "waiting"
	StepRecovering = "recovering"
)

// Params are those of either job. Each has a single item.
type Params struct {
	Backend   mbox.Server `json:"backend"`
	Replica   mbox.Server `json:"replica,omitempty"`
	IsOff     bool        `json:"is_off,omitempty"`
	Discard   bool        `json:"discard,omitempty"`
	Rejoin    bool        `json:"rejoin,omitempty"`
	Restore   bool        `json:"restore,omitempty"`
	SpoolLost bool        `json:"spool_lost,omitempty"`
	Automatic bool        `json:"automatic,omitempty"`
}

// ReturnCommand repeats a return. It omits --restore-missing, which needs a new decision each time.
func (p Params) ReturnCommand() string {
	command := "murderctl backend return " + admin.ShellWord(string(p.Backend))
	if p.Rejoin {
		command += " --rejoin"
	}
	if p.Discard {
		command += " --discard"
	}
	if p.SpoolLost {
		command += " --spool-lost"
	}
	return command
}

// Recovery counts what a return has done. A user counts as one, and so does a shared mailbox.
type Recovery struct {
	Users     int `json:"users"`
	Checked   int `json:"checked"`
	Messages  int `json:"messages"`         // appended to mailboxes that the replica had
	Mailboxes int `json:"mailboxes"`        // that the replica lacked, and that were copied whole
	Copied    int `json:"copied,omitempty"` // messages sent to the old backend to make it the replica
	Resent    int `json:"resent,omitempty"` // messages not appended, because the MTA has delivered them again
	// Left are the users with data that is still only on the old backend. The worker's log names all of them.
	Left      int    `json:"left"`
	FirstLeft string `json:"first_left,omitempty"` // with the reason
	// Lost are those of Left who are missing on another backend, and whom Request.RestoreMissing may restore.
	Lost int `json:"lost,omitempty"`
	// Emptied says that the return has stopped at a copy that needs Request.SpoolLost.
	Emptied bool `json:"emptied,omitempty"`
}

// Checkpoint is a return's ItemReport.Data.
type Checkpoint struct {
	Recovery
	After string `json:"after,omitempty"` // the sortKey of the last user that was checked
}

// ItemName is the same for both jobs, so that they exclude each other. No move has a name with "*".
func ItemName(server mbox.Server) string { return string(server) + "/*" }

// submitted is false for a job whose submission was interrupted, as by the loss of its coordinator. It never runs.
func submitted(j fsm.Job) bool { return j.State != fsm.JobDraft && j.State != fsm.JobRemoved }

func IsRunning(v *fsm.View, server mbox.Server) bool {
	item, open := v.OpenJobItem(ItemName(server))
	job, _ := v.Job(item.ID.Job)
	return open && submitted(job) && item.State != fsm.ItemFailed
}

// All yields the failovers and returns in the job table, oldest first.
func All(v *fsm.View) iter.Seq2[fsm.Job, Params] {
	return func(yield func(fsm.Job, Params) bool) {
		for j := range v.Jobs {
			var p Params
			if j.Kind != KindFailover && j.Kind != KindReturn || !submitted(j) || json.Unmarshal([]byte(j.Params), &p) != nil {
				continue
			}
			if !yield(j, p) {
				return
			}
		}
	}
}

// Job is the progress of a failover or a return.
type Job struct {
	ID       uint32    `json:"id"`
	Kind     string    `json:"kind"`
	Step     string    `json:"step,omitempty"`
	State    string    `json:"state"` // waiting, running, failed, done or aborted
	Finished bool      `json:"finished"`
	Worker   string    `json:"worker,omitempty"`
	Error    string    `json:"error,omitempty"` // why it has failed, or what it waits for
	Recovery *Recovery `json:"recovery,omitempty"`

	Params Params `json:"-"`
	// LeftBehind counts the mailboxes that the backend's latest failover has not switched. It is a failover's ItemReport.Data.
	LeftBehind int `json:"-"`
}

// Latest returns each backend's latest job.
func Latest(v *fsm.View) map[mbox.Server]*Job {
	latest := map[mbox.Server]*Job{}
	for j, p := range All(v) {
		it, ok := v.JobItem(fsm.ItemID{Job: j.ID})
		if !ok {
			continue
		}

		job := &Job{ID: j.ID, Kind: j.Kind, Step: it.Step, State: it.State.String(), Finished: j.Pending() == 0, Worker: it.Worker, Error: it.Error, Params: p}
		if c := new(Checkpoint); j.Kind == KindReturn && json.Unmarshal([]byte(it.Data), c) == nil {
			job.Recovery = &c.Recovery
		}
		if j.Kind == KindFailover {
			job.LeftBehind, _ = strconv.Atoi(it.Data)
		} else if earlier := latest[p.Backend]; earlier != nil {
			job.LeftBehind = earlier.LeftBehind
		}
		latest[p.Backend] = job
	}
	return latest
}
