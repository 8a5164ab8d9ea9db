package drain

import (
	"murder/cluster/moves/move"
	"murder/internal/mbox"
)

// The values of Query.Goal.
const (
	Drain     = "drain"     // move everything off Server
	Rebalance = "rebalance" // even out all open backends
	Fill      = "fill"      // the same, but move only to Server
)

// Query asks for a plan.
type Query struct {
	Goal   string   `json:"goal"`
	Server string   `json:"server,omitempty"`
	To     []string `json:"to,omitempty"` // for a drain: the only targets
	// ByCount evens out the number of users instead of the size of their mail.
	ByCount bool `json:"by_count,omitempty"`
	// Shown asks for the plan that this operator was given last, if it is under an hour old and can still be applied.
	Shown bool `json:"shown,omitempty"`
	move.Options
}

// Preview is a plan that has not started.
type Preview struct {
	Title string `json:"title"`
	// Fingerprint identifies the moves.
	Fingerprint string         `json:"fingerprint"`
	Backends    []Backend      `json:"backends"`
	Moves       []move.Request `json:"moves"`
	Skipped     []Skipped      `json:"skipped,omitempty"` // what a drain leaves behind

	Users    int    `json:"users"`
	Shared   int    `json:"shared"`
	Bytes    uint64 `json:"bytes"`
	Families int    `json:"families"` // groups of users who move together
	Split    int    `json:"split"`    // groups that had to be divided
	// Balanced reports whether all backends end within 5% of the mean use. A drain does not set it.
	Balanced bool `json:"balanced"`
	// Seconds is the least running time that the limits allow, and Windows how many time windows that takes.
	Seconds float64  `json:"seconds"`
	Windows int      `json:"windows,omitempty"`
	Notes   []string `json:"notes,omitempty"`
}

// Backend is what a plan does to one backend.
type Backend struct {
	Server mbox.Server `json:"server"`
	Disk   uint64      `json:"disk,omitempty"` // the size of its partitions, if it reports that
	Now    Load        `json:"now"`            // once the plans that are running have finished
	Then   Load        `json:"then"`
}

// Load is what a backend holds.
type Load struct {
	Users  int    `json:"users"`
	Shared int    `json:"shared"`
	Bytes  uint64 `json:"bytes"`
}

func (l *Load) add(name mbox.Name, bytes uint64) {
	if l.Bytes += bytes; name.IsInbox() {
		l.Users++
	} else {
		l.Shared++
	}
}

// Skipped is a user or mailbox that stays.
type Skipped struct {
	Name   mbox.Name `json:"name"`
	Reason string    `json:"reason"`
}

// Start starts the plan that a query has returned.
type Start struct {
	Query
	Fingerprint string `json:"fingerprint"`
}
