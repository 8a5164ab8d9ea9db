package pairstatus

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/pairs/syncrep"
	"murder/fsm"
	"murder/internal/mbox"
)

// The values of Status.State.
const (
	StateActive   = "active"
	StateFenced   = "fenced"
	StateReturned = "returned"
)

// maxNamed is how many mailboxes a status lists.
const maxNamed = 20

// Status describes a backend that has a replica, has failed over, or has been left without a replica by a failover.
type Status struct {
	Backend  string          `json:"backend"`
	Replica  string          `json:"replica,omitempty"` // after a failover, the backend that took its place
	State    string          `json:"state"`
	FencedAt time.Time       `json:"fenced_at,omitzero"`
	Lag      *supervisor.Lag `json:"lag,omitempty"`
	// Redundancy says whether an active backend has a working replica: ok, measuring or lost. It is empty if none is expected.
	Redundancy       string `json:"redundancy,omitempty"`
	RedundancyReason string `json:"redundancy_reason,omitempty"` // why it is lost
	situation        replication.Situation
	// Sync is prefer or require if an active backend replicates synchronously. Protected is whether its acknowledged mail is on
	// both servers now, and Deferring whether it takes no mail for lack of a working replica.
	Sync              fsm.SyncMode `json:"sync,omitempty"`
	Protected         bool         `json:"protected"`
	UnprotectedReason string       `json:"unprotected_reason,omitempty"`
	Deferring         bool         `json:"deferring,omitempty"`
	syncFails         bool         // no barrier passes
	stalled           bool         // that is so only for a few users
	// SyncPending is set while the pair waits for the default mode, prefer. UnprotectedReason then says why.
	SyncPending bool `json:"sync_pending,omitempty"`
	staysOff    bool // until an operator acts
	// Protection is the recorded status of a synchronous pair. Acknowledged says whether its replica has all acknowledged mail;
	// it is set in a failover's plan, and for a backend that does not respond or has failed over.
	Protection   *syncrep.Protection `json:"protection,omitempty"`
	Acknowledged *supervisor.Verdict `json:"acknowledged,omitempty"`
	// Missing counts the mailboxes that are still on a fenced backend; MissingNames are the first 20.
	Missing      int      `json:"missing"`
	MissingNames []string `json:"missing_names,omitempty"`
	// FailingOver means that the backend is fenced, but that its replica has not taken over yet.
	FailingOver bool `json:"failing_over,omitempty"`
	// LeftBehind counts the mailboxes that its failover has set aside or not found, even if they were forgotten or recovered since.
	LeftBehind int `json:"left_behind,omitempty"`
	// AutoSeconds is for how long the backend must be dead to fail over automatically; 0 if it never does.
	AutoSeconds int          `json:"auto_seconds,omitempty"`
	Job         *pairjob.Job `json:"job,omitempty"` // its latest failover or return
	// AutoFence says whether an automatic failover depends on the fence program: required or optional.
	AutoFence string `json:"auto_fence,omitempty"`
	// AutoDefault means that no operator has set the automatic failover, and that the pair has it while it is synchronous.
	AutoDefault bool `json:"auto_default,omitempty"`
	// PowersOff is whether the leader has a failover.fence_exec.
	PowersOff bool `json:"powers_off,omitempty"`
}

// Condition is State for people. A backend has StateReturned as soon as it may start, even if it is still off.
func (s Status) Condition() string {
	if j := s.Job; s.State == StateReturned && j != nil && !j.Finished && (j.Step == "" || j.Step == pairjob.StepWaiting) {
		return "waiting to return"
	}
	return s.State
}

// LacksReplica reports whether the backend should have a working replica, and has none.
func (s Status) LacksReplica() bool {
	return s.Redundancy == replication.RedundancyLost
}

// BriefLag is DescribeLag with only the cause of an error.
func (s Status) BriefLag() string {
	text := s.DescribeLag()
	if err, failed := strings.CutPrefix(text, "unknown: "); failed {
		return "lag unknown: " + admin.BriefError(err)
	}
	return text
}

// DescribeLag is Lag for people, or "" unless the backend is active and has a replica.
func (s Status) DescribeLag() string {
	switch lag := s.Lag; {
	case s.State != StateActive || s.Replica == "":
		return ""
	case lag == nil:
		return "not measured yet"
	case lag.ReplicaError != "":
		return "unknown: " + lag.ReplicaError
	case lag.Stopped != "":
		return "stopped; " + lag.String()
	case lag.Measured.IsZero():
		return "unknown: " + lag.BackendError
	case lag.BackendError != "":
		return fmt.Sprintf("%s; the backend has not responded for %v", lag, time.Since(lag.Measured).Round(time.Second))
	case s.Protected: // what the last comparison missed was still on its way, and not yet acknowledged
		current := *lag
		current.Users, current.Messages = 0, 0
		return current.String()
	}
	return s.Lag.String()
}

// Of returns the part of a status that the replicated state has. jobs is from pairjob.Latest, or nil.
func Of(v *fsm.View, name mbox.Server, jobs map[mbox.Server]*pairjob.Job) Status {
	pair := v.Pair(name)
	s := Status{Backend: string(name), Replica: string(cmp.Or(pair.Replacement(), pair.Replica())), State: StateActive, Job: jobs[name]}
	if !pair.Fenced() {
		// A return can end by making its backend a replica, which has no status of its own.
		if j := jobs[mbox.Server(s.Replica)]; j != nil && j.Kind == pairjob.KindReturn && (!j.Finished || j.State == "done") && (s.Job == nil || j.ID > s.Job.ID) {
			s.Job = j
		}
		s.AutoSeconds = int(decide.AutoWait(v, name, mbox.Server(s.Replica)).Seconds())
		s.AutoFence = decide.AutoFence(v, name, mbox.Server(s.Replica))
		if pair.State != fsm.PairReplica {
			s.Sync, s.SyncPending, s.AutoDefault = v.SyncMode(name), v.SyncPending(name), pairjob.RecordOf(v, name).Policy.DefaultFailover
		}
		return s
	}

	s.State, s.FencedAt = StateFenced, time.Unix(pairjob.RecordOf(v, name).FencedAt, 0)
	if pair.State == fsm.PairReturned {
		s.State = StateReturned
	}
	if s.Missing, _ = v.Count(name); s.Missing > 0 {
		v.AscendAt(string(name), func(e mbox.Entry) bool {
			if e.Location.Server() == name {
				s.MissingNames = append(s.MissingNames, string(e.Name))
			}
			return len(s.MissingNames) < min(s.Missing, maxNamed)
		})
	}

	s.FailingOver = !pair.Replaced()
	if s.Job != nil && pair.Replaced() {
		s.LeftBehind = s.Job.LeftBehind
	}
	return s
}
