package admin

import (
	"net/url"
	"strconv"
	"time"
)

// TraceQuery selects deliveries. All fields that are set must match, in any letter case, with or without angle brackets.
type TraceQuery struct {
	Any       string    `json:"any,omitempty"` // matches any of the next four
	MessageID string    `json:"message_id,omitempty"`
	QueueID   string    `json:"queue_id,omitempty"`
	From      string    `json:"from,omitempty"` // the envelope sender, @DOMAIN, or <> for bounces
	To        string    `json:"to,omitempty"`   // an address, a user name, or @DOMAIN
	Since     time.Time `json:"since,omitzero"`
	Until     time.Time `json:"until,omitzero"`
	Limit     int       `json:"limit,omitempty"` // 0 for 100; at most 250
	// Unprotected names a backend. It selects the mail that was acknowledged with one copy since its pair was last protected.
	Unprotected string `json:"unprotected,omitempty"`
}

// Trace is what the frontends have recorded of some deliveries.
type Trace struct {
	Deliveries []Delivery `json:"deliveries"`     // newest first
	More       bool       `json:"more,omitempty"` // older ones match too
	// Similar has refusals of unknown addresses that look like misspellings of the recipient.
	Similar []Delivery `json:"similar,omitempty"`

	Frontends []TraceSource     `json:"frontends"`
	Missing   map[string]string `json:"missing,omitempty"` // why a frontend did not respond
	Only      string            `json:"only,omitempty"`    // as in SessionList
	// Notes are sentences on how far back the records go, and on what they cannot show.
	Notes []string `json:"notes"`
	// Warnings are sentences on records that are lost, were not searched in time, or are not being saved.
	Warnings []string `json:"warnings,omitempty"`
	TimedOut bool     `json:"timed_out,omitempty"` // a frontend has not searched the whole period
}

// TraceSource says how complete one frontend's records are.
type TraceSource struct {
	Node         string    `json:"node"`
	Since        time.Time `json:"since"`
	RefusedSince time.Time `json:"refused_since"`      // for recipients that were not accepted, which are kept separately
	Bypassed     bool      `json:"bypassed,omitempty"` // its transport map sends mail directly to backends
}

// LocateRequest asks which of a user's folders have a message.
type LocateRequest struct {
	User      string `json:"user"` // a login name or a mail address
	MessageID string `json:"message_id"`
}

// Located says where a message is now.
type Located struct {
	User     string        `json:"user"`
	Backend  string        `json:"backend"`
	Summary  string        `json:"summary"` // whole sentences
	Copies   []MessageCopy `json:"copies"`
	Searched int           `json:"searched"`          // folders
	Skipped  []string      `json:"skipped,omitempty"` // folders that could not be searched
	Script   *SieveScript  `json:"script,omitempty"`
}

// MessageCopy is a message in one folder.
type MessageCopy struct {
	Folder  string    `json:"folder"` // as the user sees it, in UTF-8
	UID     uint32    `json:"uid"`
	Arrived time.Time `json:"arrived"`
	Deleted bool      `json:"deleted,omitempty"` // it has the \Deleted flag, so most clients hide it
}

// SieveScript is a user's active script, without its conditions and texts.
type SieveScript struct {
	Name    string        `json:"name"`
	Actions []SieveAction `json:"actions"` // those that can keep mail out of the inbox, or forward it
	// Incomplete says why the script may have more actions than these.
	Incomplete string `json:"incomplete,omitempty"`
}

// SieveAction is one command of a script.
type SieveAction struct {
	Command string `json:"command"`          // discard, reject, redirect, notify, fileinto, or include of an unread script
	Target  string `json:"target,omitempty"` // the address, folder or script
	Script  string `json:"script"`           // the active script, or one that it includes
	Line    int    `json:"line"`
	Always  bool   `json:"always,omitempty"` // it applies to every message
	Copy    bool   `json:"copy,omitempty"`   // it does not cancel the delivery to the inbox
}

// Values returns the parameters of TraceMail.
func (q TraceQuery) Values() url.Values {
	v := url.Values{"any": {q.Any}, "message_id": {q.MessageID}, "queue_id": {q.QueueID}, "from": {q.From}, "to": {q.To}}
	if !q.Since.IsZero() {
		v.Set("since", q.Since.Format(time.RFC3339Nano))
	}
	if !q.Until.IsZero() {
		v.Set("until", q.Until.Format(time.RFC3339Nano))
	}
	if q.Unprotected != "" {
		v.Set("unprotected", q.Unprotected)
	}
	if q.Limit != 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	return v
}

// LocateLimit is the timeout of LocateMessage.
const LocateLimit = 2 * time.Minute

// The trace endpoints of package userstatus.
var (
	TraceMail = Endpoint[None, Trace]{Method: "GET", Path: "/v1/trace", Access: AccessRead, Timeout: time.Minute,
		Summary: "Search the recent deliveries and refusals of all frontends. All parameters that are given must match.",
		Query: []Param{
			{Name: "any", Summary: "a Message-ID, queue ID, sender or recipient"},
			{Name: "message_id", Summary: "with or without angle brackets"},
			{Name: "queue_id", Summary: "the MTA's"},
			{Name: "from", Summary: "an envelope sender, or @DOMAIN"},
			{Name: "to", Summary: "an address, a user name, or @DOMAIN"},
			{Name: "unprotected", Summary: "a backend: its mail that was acknowledged with one copy since the pair was last protected"},
			{Name: "since", Summary: "an RFC 3339 time"},
			{Name: "until", Summary: "an RFC 3339 time"},
			{Name: "limit", Summary: "100 by default, at most 250"},
		}}
	LocateMessage = Endpoint[LocateRequest, Located]{Method: "POST", Path: "/v1/trace/locate", Access: AccessAdmin, Timeout: LocateLimit,
		Summary: "Search a user's folders for a Message-ID, without changing a flag. Only a coordinator does this.",
		Subject: "mail of", Event: "searched"}
)
