package admin

import (
	"context"
	"time"
)

// Levels of a Finding.
const (
	LevelProblem = "problem" // somebody should act
	LevelNotice  = "notice"  // good to know
)

// Urgencies of a Finding.
const (
	UrgencyNow   = "now"   // users notice it, or their mail is at risk
	UrgencyToday = "today" // it can wait until working hours
	UrgencyNote  = "note"
)

// Finding is something that needs a human, with the steps to take.
type Finding struct {
	Level   string `json:"level"`
	Kind    string `json:"kind"`              // reconcile, incomplete, servername, missing, removed, leftover, clone, conflict, cut-rename, transfer, unconfirmed, node, quorum, backend, certificate, clock, version, backup, mail-backup, spool, migration, replica, agent, slow-disk, capacity, zone-down, zone, unregistered, sync, lost-mail, options, trace, inbox, link
	Subject string `json:"subject,omitempty"` // the mailbox, node or server
	Detail  string `json:"detail"`
	Diagnosis

	Urgency   string    `json:"urgency,omitempty"`   // now, today, note
	Since     time.Time `json:"since,omitzero"`      // if known
	Mailboxes int       `json:"mailboxes,omitempty"` // that are affected, if known
	Users     int       `json:"users,omitempty"`     // likewise
	Impact    string    `json:"impact,omitempty"`    // what it means for users, in a sentence

	// Names are mailboxes that Detail mentions, if a step needs them.
	Names []string `json:"names,omitempty"`
	// Outage is set if no frontend can read or deliver mail on the server in Subject.
	Outage bool `json:"outage,omitempty"`
	// Failover is set if a replica can take over. It is also a step.
	Failover Offer `json:"failover,omitzero"`
	// CausedBy is the server or voter whose failure has led to this finding. Output for people omits the finding if it lists that outage.
	CausedBy string `json:"caused_by,omitempty"`
	// PartOf is like CausedBy, but output for people adds the finding to that outage.
	PartOf string `json:"part_of,omitempty"`
}

// Finder is what the handler needs of a node to find what needs a human.
type Finder interface {
	Findings(context.Context) []Finding
}
