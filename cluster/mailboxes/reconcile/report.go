package reconcile

import (
	"errors"
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// maxExamples is how many names of one kind a report lists.
const maxExamples = 5

// Report is the outcome of a round.
type Report struct {
	Server    mbox.Server `json:"server"`
	Worker    string      `json:"worker,omitempty"` // the coordinator that ran it
	Index     uint64      `json:"index"`            // of the map when it began
	Mailboxes int         `json:"mailboxes"`        // that the backend lists
	Seconds   float64     `json:"seconds"`          // that the first comparison took

	// Records that were written.
	Added     int `json:"added"`
	Updated   int `json:"updated"`   // took the backend's ACL
	Relocated int `json:"relocated"` // restored from a backup with an outdated backend
	Removed   int `json:"removed"`
	Found     int `json:"found"` // were missing, and are back

	// Differences that remain.
	Missing    int   `json:"missing"`    // records of mailboxes that the backend lacks
	Replaced   int   `json:"replaced"`   // inboxes that may be an earlier owner's
	Conflicts  int   `json:"conflicts"`  // copies of mailboxes that the map has elsewhere
	Stale      Names `json:"stale"`      // such copies that are known to be leftovers
	Stray      Names `json:"stray"`      // folders without a record whose inbox is on another backend
	Unreadable Names `json:"unreadable"` // mailboxes without a record that the backend cannot open
	Postponed  int   `json:"postponed"`  // their records changed during the round, or are in a move, so another follows

	// Error says why the round is incomplete. Skipped says why there was none.
	Error     string          `json:"error,omitempty"`
	ErrorCode admin.ErrorCode `json:"error_code,omitempty"`
	Skipped   string          `json:"skipped,omitempty"`
	// Permanent says that the error needs a change of configuration.
	Permanent bool `json:"permanent,omitempty"`
	// Servername is the name of the server that answered, if it is not Server.
	Servername mbox.Server `json:"servername,omitempty"`
}

// Names counts mailboxes, and lists the first few.
type Names struct {
	Count int         `json:"count"`
	First []mbox.Name `json:"first,omitempty"`
}

func (n *Names) add(name mbox.Name) {
	if n.Count++; len(n.First) < maxExamples {
		n.First = append(n.First, name)
	}
}

func (n Names) examples() string { return admin.Examples(n.First, n.Count) }

func (r *Report) fail(err error) {
	r.Error = err.Error()
	if misnamed, ok := errors.AsType[*backends.MisnamedError](err); ok {
		r.Servername = misnamed.Got
	}
	r.Permanent = isPermanent(err)
	switch {
	case errors.Is(err, backends.ErrNotNamed):
		r.ErrorCode = admin.CodeUnknownServer
	case errors.Is(err, cyrusadmin.ErrTooOld):
		r.ErrorCode = admin.CodeCyrusTooOld
	}
}

// isPermanent reports whether retrying soon is pointless.
func isPermanent(err error) bool {
	return errors.As(err, new(*backends.MisnamedError)) || errors.Is(err, backends.ErrNotNamed) ||
		errors.Is(err, cyrusadmin.ErrNotAdmin) || errors.Is(err, cyrusadmin.ErrTooOld) || errors.Is(err, imapclient.ErrCredentials)
}

// repairs returns the number of records written, by kind.
func (r *Report) repairs() map[string]int {
	return map[string]int{"added": r.Added, "updated": r.Updated, "relocated": r.Relocated, "removed": r.Removed, "found": r.Found}
}

// unfinished reports whether the round should be repeated soon.
func (r *Report) unfinished() bool { return r.Error != "" || r.Unreadable.Count+r.Postponed > 0 }

func (r *Report) repaired() bool { return r.Added+r.Updated+r.Relocated+r.Removed+r.Found > 0 }

// Summary describes the report in one line.
func (r *Report) Summary() string {
	switch {
	case r.Skipped != "":
		return "not compared with the map: " + r.Skipped
	case r.Error != "":
		return "comparison with the map failed: " + r.Error
	}
	var parts []string
	for _, p := range []struct {
		count int
		what  string
	}{
		{r.Added, "added"}, {r.Updated, "updated"}, {r.Relocated, "relocated"}, {r.Removed, "removed"}, {r.Found, "found again"},
		{r.Missing, "missing"}, {r.Replaced, "replaced"},
		{r.Conflicts + r.Stray.Count, "in conflict"}, {r.Stale.Count, "stale"}, {r.Unreadable.Count, "unreadable"},
	} {
		if p.count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", p.count, p.what))
		}
	}
	if parts == nil {
		parts = []string{"no difference"}
	}
	return admin.Count(r.Mailboxes, "mailbox") + " compared with the map: " + strings.Join(parts, ", ")
}
