package admin

import "time"

// UserStatus says whether mail works for one user right now, and if not, why.
type UserStatus struct {
	User string    `json:"user"` // canonical
	Node string    `json:"node"` // that responds
	At   time.Time `json:"at"`
	// Summary is one sentence: the first check that fails, with its cause.
	Summary string `json:"summary"`
	// Checks has the four checks, in the order of the Check constants.
	Checks []UserCheck `json:"checks"`

	Inbox   string      `json:"inbox"`             // the name in the map, also if there is no such mailbox
	Backend string      `json:"backend,omitempty"` // of the inbox
	Folders []Mailbox   `json:"folders"`           // mail folders, the inbox first; at most 1,000
	Count   int         `json:"folder_count"`      // also those that Folders omits
	Quota   []UserQuota `json:"quota,omitempty"`

	Script *SieveScript `json:"script,omitempty"` // the active one, if it could be read
	Backup *UserBackup  `json:"backup,omitempty"` // if the site backs up its mail

	Deliveries []Delivery  `json:"deliveries"`        // newest first; at most 100, of the last 24 hours
	Logins     []Login     `json:"logins"`            // likewise
	Readers    []SiteEvent `json:"readers,omitempty"` // other people's access to the mail; newest first, at most 100

	Frontends []string          `json:"frontends"`         // that reported their records
	Missing   map[string]string `json:"missing,omitempty"` // why a frontend did not
	Only      string            `json:"only,omitempty"`    // as in SessionList
}

// The names of a user's checks.
const (
	CheckLogin   = "login"
	CheckMail    = "mail"
	CheckFilters = "filters"
	CheckFolders = "folders"
)

// The verdicts of a user's checks.
const (
	VerdictYes     = "yes"
	VerdictNotYet  = "not yet" // a temporary failure: mail waits, and clients retry
	VerdictNo      = "no"
	VerdictUnknown = "unknown" // it could not be tested
)

// UserCheck is the result of one check.
type UserCheck struct {
	Name    string `json:"name"`    // login, mail, filters, folders
	Title   string `json:"title"`   // for people: "Log in", or "Read mail" if only the backend fails
	Verdict string `json:"verdict"` // yes, not yet, no, unknown
	// Cause is empty after a yes. Otherwise: unknown_user, locked, source_down, no_mailbox, missing_mailbox, moving,
	// backend_down, backend_refuses, settings_differ, over_quota, filtered, no_majority, not_served, untested.
	Cause   string `json:"cause,omitempty"`
	Reason  string `json:"reason"`            // whole sentences
	Command string `json:"command,omitempty"` // what to run next
}

// UserQuota is one resource of the quota root of a user's inbox.
type UserQuota struct {
	Root     string `json:"root"`
	Resource string `json:"resource"` // STORAGE, in KiB, or MESSAGE, or another of Cyrus's
	Used     int64  `json:"used"`
	Limit    int64  `json:"limit"`
}

// Delivery is the result of one message for one recipient. It has no subject or content.
type Delivery struct {
	At      time.Time `json:"at"`
	Node    string    `json:"node"`
	Result  string    `json:"result"` // delivered, deferred, refused
	Reply   string    `json:"reply"`  // as the MTA received it
	Size    int64     `json:"size"`   // in bytes; 0 if the recipient was refused before the message was sent
	Backend string    `json:"backend,omitempty"`
	Peer    string    `json:"peer,omitempty"` // the MTA's address; empty on a unix socket

	Via       string `json:"via,omitempty"`        // lmtp, or socketmap, which is told only the recipient
	From      string `json:"from,omitempty"`       // the envelope sender; <> for a bounce
	To        string `json:"to,omitempty"`         // the envelope recipient
	User      string `json:"user,omitempty"`       // whom that address names; empty for a shared mailbox
	MessageID string `json:"message_id,omitempty"` // without angle brackets
	QueueID   string `json:"queue_id,omitempty"`   // the MTA's, from the first Received field
	Session   string `json:"session,omitempty"`    // Cyrus's SESSIONID, as in the backend's log
	// Unprotected marks mail that was acknowledged without its synchronous replica. For such mail, Via can also be imap, http
	// or sieve: From is then the user, and To the mailbox or path.
	Unprotected bool `json:"unprotected,omitempty"`

	DateHash uint32 `json:"date_hash,omitempty"` // a checksum of the Date field
	// DuplicateOf is when the recipient already got this Message-ID and Date, so that Cyrus may have dropped this delivery.
	// Only a trace sets it.
	DuplicateOf time.Time `json:"duplicate_of,omitzero"`
}

// Login is one attempt to authenticate.
type Login struct {
	At        time.Time `json:"at"`
	Node      string    `json:"node"`
	Protocol  string    `json:"protocol"`
	Mechanism string    `json:"mechanism"`
	Peer      string    `json:"peer,omitempty"`
	OK        bool      `json:"ok"`
	Reason    string    `json:"reason,omitempty"` // of a failure
	Name      string    `json:"name,omitempty"`   // that the client gave, if it is not the user's
}

// GetUserStatus is served by package userstatus.
var GetUserStatus = Endpoint[None, UserStatus]{Method: "GET", Path: "/v1/users/status", Access: AccessRead,
	Summary: "Check whether a user can log in, receive mail, edit filters and change folders, and list recent deliveries and logins.",
	Query:   []Param{{Name: "user", Summary: "a login name or a mail address"}}}
