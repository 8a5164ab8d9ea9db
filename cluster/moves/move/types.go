package move

import (
	"time"

	"murder/internal/mbox"
)

// Request is one move of a plan.
type Request struct {
	Name      mbox.Name   `json:"mailbox"` // a user's inbox, or one shared mailbox
	From      mbox.Server `json:"from"`
	To        mbox.Server `json:"to"`
	Partition string      `json:"partition,omitempty"` // at the target; empty for the same name as at the source
	Size      uint64      `json:"bytes"`               // an estimate, for the progress
}

// Options apply to all moves of a plan.
type Options struct {
	Title string `json:"title,omitempty"` // such as "drain be1"
	By    string `json:"by,omitempty"`
	// Plain omits the copy before the transfer, so the user is locked out while the mail is copied.
	Plain bool `json:"plain,omitempty"`
	// DiscardCopy deletes a copy at the target that no move has made, if the source has all its mail.
	DiscardCopy bool `json:"discard_copy,omitempty"`
	// SyncLogCleared confirms that no backend of the plan can still replicate to its former replica.
	SyncLogCleared bool `json:"sync_log_cleared,omitempty"`
	// Now starts the first move without waiting for move.settle.
	Now bool `json:"now,omitempty"`
	// ByDay copies large folders at any time, instead of in the window or at night.
	ByDay bool `json:"by_day,omitempty"`
	Limits
}

// Limits throttle a plan. Zero values select the defaults.
type Limits struct {
	Parallel   uint32 `json:"parallel,omitempty"`    // moves at a time; default 8
	PerBackend uint32 `json:"per_backend,omitempty"` // moves at a time from one backend, and to one; default 2
	Rate       uint64 `json:"rate,omitempty"`        // bytes per second from one backend, and to one; default move.rate
	PerHour    uint32 `json:"per_hour,omitempty"`    // moves that start in an hour
	Window     string `json:"window,omitempty"`      // "22:00-06:00", in the leader's time zone
}

// The values of PlanStatus.State.
const (
	PlanRunning  = "running"
	PlanSleeping = "sleeping" // outside its time window
	PlanPaused   = "paused"
	PlanAborting = "aborting"
	PlanAborted  = "aborted"
	PlanFailed   = "failed" // nothing is left to do, but some moves have failed or are suspect
	PlanDone     = "done"
)

// The values of Status.Step, in addition to those of a running move: copying, holding, switching, checking and finishing.
const (
	StepWaiting = "waiting"
	StepDone    = "done"
	StepFailed  = "failed"
	StepSuspect = "suspect" // moved, but the target differs from what the source had
	StepAborted = "aborted"
)

// PlanStatus is the progress of a plan.
type PlanStatus struct {
	ID      uint32    `json:"id"`
	Title   string    `json:"title"`
	By      string    `json:"by,omitempty"`
	Created time.Time `json:"created"`
	State   string    `json:"state"`
	Limits  Limits    `json:"limits"`

	Total   int `json:"total"`
	Waiting int `json:"waiting"`
	Running int `json:"running"`
	Done    int `json:"done"`
	Failed  int `json:"failed"` // including suspect moves
	Aborted int `json:"aborted"`
	// Leftovers counts the done moves whose old files have not been removed from the source yet.
	Leftovers int `json:"leftovers"`
	// Cleaning counts those of them whose cleanup is running.
	Cleaning int `json:"cleaning,omitempty"`

	Bytes     uint64 `json:"bytes"`
	BytesDone uint64 `json:"bytes_done"`
	// StartsInSeconds is how long the next move waits for move.settle or for the hourly limit.
	StartsInSeconds float64 `json:"starts_in_seconds,omitempty"`
	BusySeconds     float64 `json:"busy_seconds"` // for how long any move has been running
	// SecondsLeft estimates the running time that is left. It is absent while unknown.
	SecondsLeft *float64 `json:"seconds_left,omitempty"`

	// The remaining fields are set only if a single plan is requested.
	HoldMedianSeconds  float64 `json:"hold_median_seconds,omitempty"` // how long users were without access
	HoldLongestSeconds float64 `json:"hold_longest_seconds,omitempty"`
	Retries            int     `json:"retries,omitempty"` // failed attempts of the open moves
	// Moves lists failed moves first, then running ones, then the others. Omitted counts those beyond the limit.
	Moves   []Status `json:"moves,omitempty"`
	Omitted int      `json:"omitted,omitempty"`
}

// Finished reports whether the plan has no waiting and no running move.
func (p PlanStatus) Finished() bool { return p.Waiting+p.Running == 0 }

// Status is the state of one move.
type Status struct {
	ID        string      `json:"id"`   // "17.3" is the third move of plan 17
	Name      string      `json:"name"` // the user, or the shared mailbox
	Mailbox   mbox.Name   `json:"mailbox"`
	From      mbox.Server `json:"from"`
	To        mbox.Server `json:"to"`
	Partition string      `json:"partition,omitempty"`
	Step      string      `json:"step"`
	Since     time.Time   `json:"since,omitzero"` // when the step began
	Worker    string      `json:"worker,omitempty"`
	Attempts  int         `json:"attempts"`
	Bytes     uint64      `json:"bytes"`
	BytesDone uint64      `json:"bytes_done"`
	// HoldSeconds is how long the user was without access.
	HoldSeconds float64 `json:"hold_seconds,omitempty"`
	// LeftoversUntil is when the old files are removed from the source. It is absent once they are gone.
	LeftoversUntil time.Time `json:"leftovers_until,omitzero"`
	// Notes say what works differently for the user at the target. Each follows the name.
	Notes []string `json:"notes,omitempty"`
	Error string   `json:"error,omitempty"`
	Next  string   `json:"next,omitempty"` // the command to run, if the move needs an operator
}
