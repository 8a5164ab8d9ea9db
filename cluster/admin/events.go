package admin

import (
	"net/url"
	"strconv"
	"time"

	"murder/internal/mbox"
)

// Kinds of a SiteEvent.
const (
	EventMailbox = "mailbox"
	EventNode    = "node"
	EventBackend = "backend"
	EventAdmin   = "admin"  // an administrator's action
	EventAccess  = "access" // to another user's mail
)

// Results of an action in the audit log.
const (
	ResultOK         = "ok"
	ResultFailed     = "failed"
	ResultUnfinished = "unfinished" // still running, or its node stopped or left the cluster
)

// Operators that are not a person's name.
const (
	UnknownOperator = "unknown"            // someone acted on the host, and the node cannot tell who
	AutoFailover    = "automatic failover" // owns the jobs that the cluster starts itself
)

// SiteEvent is something that happened to a mailbox, a node or a backend, or that an administrator did.
type SiteEvent struct {
	At      time.Time `json:"at"`
	Kind    string    `json:"kind"`              // mailbox, node, backend, admin, access
	Subject string    `json:"subject,omitempty"` // the mailbox, node, backend or user
	Text    string    `json:"text"`              // continues the subject: "became the leader"
	Bad     bool      `json:"bad,omitempty"`     // a failure
	By      string    `json:"by,omitempty"`
	Nodes   []string  `json:"nodes,omitempty"` // that reported it
	// The audit log also has how the request reached the node, and how the action ended.
	From   string `json:"from,omitempty"`
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
	Polled bool   `json:"-"` // see Route.Polled
}

// EventQuery selects events. All conditions must hold.
type EventQuery struct {
	Kind    string    `json:"kind,omitempty"`
	Subject string    `json:"subject,omitempty"` // a part of it, in any case
	Limit   int       `json:"limit,omitempty"`
	By      string    `json:"by,omitempty"`      // the administrator, in any case
	Readers string    `json:"readers,omitempty"` // a user: only who has got their mail
	Before  time.Time `json:"before,omitzero"`
}

// EventList is the latest events, newest first.
type EventList struct {
	Events  []SiteEvent       `json:"events"`
	Missing map[string]string `json:"missing,omitempty"` // as in SessionList
	Only    string            `json:"only,omitempty"`
}

// The endpoints of package events.
var (
	ReportAction = Endpoint[Action, SiteEvent]{Method: "POST", Path: "/v1/events", Access: AccessAdmin, ReadOnly: true, // the request is its own record
		Summary: "Add a change that the client makes itself to the audit log. Send it again with `done`, and the first response's `at` as `started`."}
	ListEvents = Endpoint[None, EventList]{Method: "GET", Path: "/v1/events", Access: AccessRead,
		Summary: "List the latest events of mailboxes, nodes and backends, and the audit log, newest first.",
		Query: []Param{
			{Name: "kind", Summary: "`mailbox`, `node`, `backend`, `admin` for the audit log, or `access` for who has opened other users' mail"},
			{Name: "readers", Summary: "only who has opened, exported or restored this user's mail"},
			{Name: "subject", Summary: "a part of the name"},
			{Name: "by", Summary: "only what this administrator did, or `cluster`"},
			{Name: "before", Summary: "only events before this time"},
			{Name: "limit", Summary: "at most 1000; default 100"},
		}}
)

// Values returns the parameters of ListEvents.
func (q EventQuery) Values() url.Values {
	v := url.Values{"kind": {q.Kind}, "subject": {q.Subject}, "limit": {strconv.Itoa(q.Limit)}, "by": {q.By}}
	if q.Readers != "" {
		v.Set("readers", q.Readers)
	}
	if !q.Before.IsZero() {
		v.Set("before", q.Before.Format(time.RFC3339Nano))
	}
	return v
}

// Text says what happened to the mailbox, as a sentence without its subject.
func (e Event) Text() string {
	at, from := string(mbox.Location(e.Location).Server()), string(mbox.Location(e.Old).Server())
	switch e.Kind {
	case "reserved":
		return "was reserved by " + at
	case "activated":
		return "became active on " + at
	case "updated":
		return "got a new ACL or partition"
	case "deactivated":
		return "began to move from " + at
	case "moved":
		return "moved from " + from + " to " + at
	case "deleted", "unbound-delete":
		return "was deleted"
	case "removed":
		return "was removed from the map"
	case "expired":
		return "was released: its reservation expired"
	case "conflict":
		return "was claimed by " + at + ", which was refused"
	case "resolved":
		return "had its conflict resolved"
	case "unconfirmed":
		return "was changed, but the backend did not receive the confirmation"
	case "missing":
		return "went missing on " + at
	case "found":
		return "was found again on " + at
	}
	return "changed (" + e.Kind + ")"
}
