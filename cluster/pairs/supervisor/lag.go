package supervisor

import (
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
)

// maxNamed is how many mailboxes Names lists.
const maxNamed = 20

// Lag is how far a replica is behind.
type Lag struct {
	// Seconds is the time from Reached to Measured. Without Reached, it is the age of the oldest change known to be missing.
	Seconds  int       `json:"seconds"`
	Reached  time.Time `json:"reached,omitzero"`  // the replica has everything from before this time
	Measured time.Time `json:"measured,omitzero"` // when the backend last responded
	Route    string    `json:"route,omitempty"`   // relay or direct

	// What the replica lacks in the mailboxes that have been compared.
	Users    int  `json:"users"` // and shared mailboxes
	Messages int  `json:"messages"`
	Complete bool `json:"complete"` // every mailbox has been compared at least once
	// Diverged counts the mailboxes that still differ although the sync log has been worked off. Seconds is then no upper bound.
	Diverged Names `json:"diverged,omitzero"`
	// Ahead are mailboxes with mail that only the replica has. Stale are its copies of mailboxes that are on another backend.
	Ahead Names `json:"ahead,omitzero"`
	Stale Names `json:"stale,omitzero"`
	// Reused are the users and shared mailboxes in which the replica still has an earlier mailbox under a reused name,
	// and its deleted mailboxes whose unique IDs the backend uses.
	Reused Names `json:"reused,omitzero"`

	// Unchecked says why message files may be missing after a restart.
	Unchecked string `json:"unchecked,omitempty"`

	// Errors of the last round.
	BackendError string `json:"backend_error,omitempty"`
	ReplicaError string `json:"replica_error,omitempty"`
	RelayError   string `json:"relay_error,omitempty"`

	// SpoolError says why the replica, although it responds, cannot store or open mail.
	SpoolError string `json:"spool_error,omitempty"`

	// Stopped says why nothing is replicated although both servers respond.
	Stopped string `json:"stopped,omitempty"`
	// Restored means that the backend has older data than its replica, as after a restore from a backup. The relay refuses it.
	Restored bool `json:"restored,omitempty"`

	Details `json:"-"`
}

// Details is the part of a Lag that only the leader has.
type Details struct {
	Remedy       *Remedy // for Stopped
	SpoolRemedy  string  // for SpoolError
	BackendSpool SpoolFault
	Stuck        bool   // Stopped is about a change that the replica refuses
	Agentless    bool   // Cyrus connects to the relays itself
	Measuring    bool   // a missing or old point is excused, after a start or an outage
	ReachedBy    string // a node that still reaches the backend, although the leader does not
}

// Remedy is the verdict of a finding, with its steps.
type Remedy struct {
	Verdict string
	Steps   []admin.Step
}

// And returns the remedy with more steps.
func (r Remedy) And(steps ...admin.Step) Remedy {
	return Remedy{r.Verdict, slices.Concat(r.Steps, steps)}
}

// SpoolFault is zero for a spool that works.
type SpoolFault struct{ Reason, Remedy string }

// Names is a number of mailboxes, with the first few.
type Names struct {
	Count int    `json:"count"`
	First string `json:"first"`

	Example string `json:"-"` // the first name alone
}

// Known reports whether Seconds is an upper bound.
func (l Lag) Known() bool { return !l.Reached.IsZero() && l.Diverged.Count == 0 }

// Responds reports whether both servers did in the last round.
func (l Lag) Responds() bool { return l.BackendError == "" && l.ReplicaError == "" }

func (l Lag) String() string {
	text := "behind by an unknown amount"
	if l.Known() {
		text = fmt.Sprintf("at most %v behind", time.Duration(l.Seconds)*time.Second)
	}
	if l.Users > 0 {
		text += fmt.Sprintf(", lacking at least %s of %s", admin.Count(l.Messages, "message"), admin.Count(l.Users, "user"))
	}
	if l.Ahead.Count > 0 {
		text += ", and ahead in " + admin.Count(l.Ahead.Count, "mailbox")
	}
	return text
}

// NamesOf sorts and summarizes a list.
func NamesOf[S ~string](list []S) Names {
	if len(list) == 0 {
		return Names{}
	}

	slices.Sort(list)
	return Names{len(list), admin.Examples(list[:min(len(list), maxNamed)], len(list)), string(list[0])}
}
