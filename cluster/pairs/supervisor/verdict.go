package supervisor

import (
	"fmt"
	"time"

	"murder/cluster/admin"
)

// Verdict says whether the replica of a failed backend has all mail that the frontends have acknowledged.
type Verdict struct {
	Safe bool `json:"safe"`
	// Unknown means that the pair was recorded as protected, but that a node which could contradict that has not responded.
	Unknown bool      `json:"unknown,omitempty"`
	Since   time.Time `json:"since,omitzero"` // when the protection ended
	Cause   string    `json:"cause,omitempty"`
	// Messages, counted by recipient, IMAPCommands, and Uploads by HTTP or ManageSieve were acknowledged with one copy.
	Messages     int `json:"messages"`
	IMAPCommands int `json:"imap_commands"`
	Uploads      int `json:"uploads,omitempty"`
	// Uncounted says why there may have been more.
	Uncounted string `json:"uncounted,omitempty"`
	Dismissed bool   `json:"dismissed,omitempty"`
}

// Summary is the verdict in a clause.
func (v Verdict) Summary() string {
	switch {
	case v.Safe:
		return "No acknowledged mail is missing"
	case v.Unknown:
		return "It is not known whether acknowledged mail is missing: " + v.Cause
	case v.Since.IsZero():
		return fmt.Sprintf("The pair was not protected: %s. %s", v.Cause, v.count())
	}
	return fmt.Sprintf("The pair was not protected since %s: %s. %s", v.Since.Format(time.DateTime+" MST"), v.Cause, v.count())
}

func (v Verdict) count() string {
	what, verb := admin.Count(v.Messages, "message"), "were"
	if v.IMAPCommands > 0 {
		what += " and " + admin.Count(v.IMAPCommands, "IMAP write")
	}
	if v.Uploads > 0 {
		what += " and " + admin.Count(v.Uploads, "upload")
	}
	if v.Messages == 1 && v.IMAPCommands+v.Uploads == 0 {
		verb = "was"
	}

	switch {
	case v.Uncounted != "":
		return fmt.Sprintf("At least %s %s acknowledged with one copy, and can be missing (%s)", what, verb, v.Uncounted)
	case v.Messages+v.IMAPCommands+v.Uploads == 0:
		return "No message was acknowledged with one copy since, but older mail and other changes can be missing"
	}
	return fmt.Sprintf("%s %s acknowledged with one copy, and can be missing", what, verb)
}
