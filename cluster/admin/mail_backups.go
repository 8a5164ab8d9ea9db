package admin

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// MailBackup is the state of one backup node's repository. The replicated state stores it as JSON.
type MailBackup struct {
	Node       string        `json:"node"`
	Repository string        `json:"repository"`
	Backends   []string      `json:"backends,omitempty"` // empty: all that no other node lists
	Every      time.Duration `json:"every"`              // nanoseconds
	Since      time.Time     `json:"since"`              // when the repository was configured
	Run        time.Time     `json:"run,omitzero"`       // when the newest run began
	Running    string        `json:"running,omitempty"`  // the progress of a run; only the backup node reports it
	Error      string        `json:"error,omitempty"`    // why runs fail

	Results      []MailBackupResult `json:"results,omitempty"`
	Corrupt      int                `json:"corrupt,omitempty"`       // faults that verification has found
	CorruptNames []string           `json:"corrupt_names,omitempty"` // the first affected accounts
	Unversioned  bool               `json:"unversioned,omitempty"`   // a bucket without versioning
}

// MailBackupResult is one backend's part of the newest run.
type MailBackupResult struct {
	Backend    string    `json:"backend"`
	Accounts   int       `json:"accounts"`             // that have a backup
	Oldest     time.Time `json:"oldest"`               // since when an account has not been saved
	Incomplete int       `json:"incomplete,omitempty"` // accounts with unreadable mail
	Example    string    `json:"example,omitempty"`    // one of those, and the cause
}

// Summary is for people.
func (b MailBackup) Summary(now time.Time) string {
	accounts, oldest := 0, now
	for _, r := range b.Results {
		if accounts += r.Accounts; r.Oldest.Before(oldest) {
			oldest = r.Oldest
		}
	}

	text := "no backup yet"
	if accounts > 0 {
		text = fmt.Sprintf("%s, up to %s old", Count(accounts, "account"), Age(now.Sub(oldest)))
	}
	return joinSet("; ", b.Node+": "+text, b.Running)
}

// Age writes a duration in one unit, rounded down.
func Age(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(d, 0)/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 72*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

// MailBackups returns the backup nodes' states, sorted by node. A node's own report is newer than the others' copies.
func (s Status) MailBackups() []MailBackup {
	byNode := map[string]MailBackup{}
	for _, n := range s.Nodes {
		for _, b := range n.MailBackups {
			if _, known := byNode[b.Node]; n.Role == "coordinator" && (!known || b.Node == n.ID) {
				byNode[b.Node] = b
			}
		}
	}

	var list []MailBackup
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		list = append(list, byNode[node])
	}
	return list
}

// UserBackup says when a user's mail was last saved.
type UserBackup struct {
	Saved   time.Time `json:"saved,omitzero"` // zero if no backup is known
	Node    string    `json:"node,omitempty"` // whose repository has it
	Problem string    `json:"problem,omitempty"`
}

// Summary is for people.
func (b UserBackup) Summary(now time.Time) string {
	text := "none"
	if !b.Saved.IsZero() {
		text = fmt.Sprintf("%s ago, by %s", Age(now.Sub(b.Saved)), b.Node)
	}
	return joinSet("; ", text, b.Problem)
}
