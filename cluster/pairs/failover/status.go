package failover

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/backends"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backendcheck"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// The values of Status.State.
const (
	StateActive   = "active"
	StateFenced   = "fenced"
	StateReturned = "returned"
)

// Lag is part of a Status.
type Lag = replication.Lag

// Status describes a backend that has a replica, has failed over, or has been left without a replica by a failover.
type Status struct {
	Backend  string    `json:"backend"`
	Replica  string    `json:"replica,omitempty"` // after a failover, the backend that took its place
	State    string    `json:"state"`
	FencedAt time.Time `json:"fenced_at,omitzero"`
	Lag      *Lag      `json:"lag,omitempty"`
	// Redundancy says whether an active backend has a working replica: ok, measuring or lost. It is empty if none is expected.
	Redundancy       string `json:"redundancy,omitempty"`
	RedundancyReason string `json:"redundancy_reason,omitempty"` // why it is lost
	facts            replication.Facts
	// Sync is prefer or require if an active backend replicates synchronously. Protected is whether its acknowledged mail is on
	// both servers now, and Deferring whether it takes no mail for lack of a working replica.
	Sync              fsm.SyncMode `json:"sync,omitempty"`
	Protected         bool         `json:"protected"`
	UnprotectedReason string       `json:"unprotected_reason,omitempty"`
	Deferring         bool         `json:"deferring,omitempty"`
	syncFails         bool         // no barrier passes
	// Protection is the recorded status of a synchronous pair. Acknowledged says whether its replica has all acknowledged mail;
	// it is set in a failover's plan, and for a backend that does not respond or has failed over.
	Protection   *syncrep.Protection `json:"protection,omitempty"`
	Acknowledged *syncrep.Verdict    `json:"acknowledged,omitempty"`
	// Missing counts the mailboxes that are still on a fenced backend; MissingNames are the first 20.
	Missing      int      `json:"missing"`
	MissingNames []string `json:"missing_names,omitempty"`
	// AutoSeconds is for how long the backend must be dead to fail over automatically; 0 if it never does.
	AutoSeconds int  `json:"auto_seconds,omitempty"`
	Job         *Job `json:"job,omitempty"` // its latest failover or return
	// AutoFence says whether an automatic failover depends on the fence program: required or optional.
	AutoFence string `json:"auto_fence,omitempty"`
	// PowersOff is whether the leader has a failover.fence_exec.
	PowersOff bool `json:"powers_off,omitempty"`
}

// Condition is State for people. A backend has StateReturned as soon as it may start, even if it is still off.
func (s Status) Condition() string {
	if j := s.Job; s.State == StateReturned && j != nil && !j.Finished && (j.Step == "" || j.Step == stepWaiting) {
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

// Job is the progress of a failover or a return.
type Job struct {
	ID       uint32    `json:"id"`
	Kind     string    `json:"kind"`
	Step     string    `json:"step,omitempty"`
	State    string    `json:"state"` // waiting, running, failed, done or aborted
	Finished bool      `json:"finished"`
	Worker   string    `json:"worker,omitempty"`
	Error    string    `json:"error,omitempty"` // why it has failed, or what it waits for
	Recovery *Recovery `json:"recovery,omitempty"`

	params params
}

func latestJobs(v *fsm.View) map[mbox.Server]*Job {
	latest := map[mbox.Server]*Job{}
	for j := range v.Jobs {
		var p params
		if j.Kind != kindFailover && j.Kind != kindReturn || !submitted(j) || json.Unmarshal([]byte(j.Params), &p) != nil {
			continue
		}
		it, ok := v.JobItem(fsm.ItemID{Job: j.ID})
		if !ok {
			continue
		}
		job := &Job{ID: j.ID, Kind: j.Kind, Step: it.Step, State: it.State.String(), Finished: j.Pending() == 0, Worker: it.Worker, Error: it.Error, params: p}
		if c := new(checkpoint); j.Kind == kindReturn && json.Unmarshal([]byte(it.Data), c) == nil {
			job.Recovery = &c.Recovery
		}
		latest[p.Backend] = job
	}
	return latest
}

func statusOf(v *fsm.View, name mbox.Server, jobs map[mbox.Server]*Job) Status {
	pair := v.Pair(name)
	s := Status{Backend: string(name), Replica: string(cmp.Or(pair.Replacement(), pair.Replica())), State: StateActive, Job: jobs[name]}
	if !pair.Fenced() {
		// A return can end by making its backend a replica, which has no status of its own.
		if j := jobs[mbox.Server(s.Replica)]; j != nil && j.Kind == kindReturn && (!j.Finished || j.State == "done") && (s.Job == nil || j.ID > s.Job.ID) {
			s.Job = j
		}
		s.AutoSeconds = int(autoWait(v, name, mbox.Server(s.Replica)).Seconds())
		s.AutoFence = autoFence(v, name, mbox.Server(s.Replica))
		if pair.State != fsm.PairReplica {
			s.Sync = v.SyncMode(name)
		}
		return s
	}

	s.State, s.FencedAt = StateFenced, time.Unix(recordOf(v, name).FencedAt, 0)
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
	return s
}

// Statuses returns what this node knows about the pairs, without a call to the leader.
func (s *Service) Statuses() []Status { return s.statuses() }

// statuses has the lag only on the leader.
func (s *Service) statuses() []Status {
	v := s.host.State()
	jobs := latestJobs(v)
	predecessors := backends.Unreplicated(v)
	names := slices.Collect(maps.Keys(predecessors))
	for b := range v.RegisteredBackends {
		if pair := v.Pair(b.Name); pair.State == fsm.PairReplica {
			names = append(names, pair.Partner)
		} else if pair.Fenced() || jobs[b.Name] != nil || b.Sync != fsm.SyncOff {
			names = append(names, b.Name)
		}
	}
	slices.Sort(names)
	list := []Status{}
	for _, name := range slices.Compact(names) {
		status := statusOf(v, name, jobs)
		status.Lag = s.monitor.Lag(name)
		status.PowersOff = s.monitor.Leads() && len(s.cfg.FenceExec()) > 0
		status.judge(v, predecessors[name], jobs)
		status.Protection, status.Acknowledged = s.cfg.Sync.Describe(name)
		if status.Sync != fsm.SyncOff {
			status.judgeProtection(s.cfg.Sync.Check(name))
		}
		list = append(list, status)
	}
	return list
}

// fromLeader returns the leader's statuses or, if there is no leader, this node's.
func (s *Service) fromLeader(ctx context.Context) (list []Status) {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()
	if s.host.CallLeader(ctx, callStatus, nil, &list) != nil {
		return s.statuses()
	}
	return list
}

// leaderStatus is zero for a backend that the leader does not list.
func (s *Service) leaderStatus(ctx context.Context, backend mbox.Server) Status {
	for _, status := range s.fromLeader(ctx) {
		if status.Backend == string(backend) {
			return status
		}
	}
	return Status{}
}

func (s *Service) lagOf(ctx context.Context, backend mbox.Server) *Lag {
	return s.leaderStatus(ctx, backend).Lag
}

// CheckReplication tests the pair that a server belongs to, if there is one, for murderctl backend check.
func (s *Service) CheckReplication(ctx context.Context, server mbox.Server) []backendcheck.Result {
	return s.monitor.Check(ctx, server)
}

// findings are the leader's, so that each appears once.
func (s *Service) findings() (list []admin.Finding) {
	if !s.monitor.Leads() {
		return nil
	}
	v := s.host.State()
	var agentless []string
	for _, st := range s.statuses() {
		back := admin.Suggest("backend return", st.Backend)
		add := func(level, kind string, d admin.Diagnosis, format string, args ...any) {
			list = append(list, admin.Finding{Level: level, Kind: kind, Subject: st.Backend, Detail: fmt.Sprintf(format, args...), Diagnosis: d})
		}
		list = append(list, st.syncFindings(v)...)
		resume := nextForFenced(v, mbox.Server(st.Backend), st.Job)
		switch job := st.Job; {
		case job != nil && !job.Finished && job.Step == stepWaiting:
			list = append(list, st.waitingFinding())
		case job != nil && !job.Finished:
			add(admin.LevelProblem, "fence",
				admin.Diagnose("unfinished", "The "+job.Kind+" of "+st.Backend+" is unfinished",
					admin.Run("murderctl backend replica list")),
				"its %s is unfinished: %s", job.Kind, cmp.Or(job.Error, job.Step, job.State))
			if v.Pair(mbox.Server(st.Backend)).State == fsm.PairFailingOver { // its users wait, and a fenced backend has no outage finding
				list[len(list)-1].Urgency = admin.UrgencyNow
			}
		case st.Missing > 0:
			var why string
			if job != nil && job.Recovery != nil && job.Recovery.Left > 0 {
				why = "; the last return has left " + job.Recovery.FirstLeft
			}
			if copied := s.expiringCopy(v, st); copied != "" {
				add(admin.LevelProblem, "fence",
					admin.Diagnose("last-copy", "Mail from "+st.Backend+" could expire",
						admin.Do("disable cyr_expire on "+st.Replica+" until that mailbox is back")),
					"%s on %s may be the last copy of an unavailable mailbox", copied, st.Replica)
			}
			add(admin.LevelProblem, "fence",
				admin.Diagnose("unreachable-mail", st.Backend+" has mailboxes that users cannot reach", resume...),
				"it is fenced, and still has %s that users cannot reach: %s%s",
				admin.Count(st.Missing, "mailbox"), admin.Examples(st.MissingNames, st.Missing), why)
		case st.State == StateFenced:
			kept := "was never replicated"
			if st.Acknowledged != nil && st.Acknowledged.Safe {
				kept = "has bypassed the frontends"
			}
			replace := admin.When("if its disks are lost", stepsIfLost(v, mbox.Server(st.Backend)))
			add(admin.LevelNotice, "fence",
				admin.Diagnose("failed-over", st.Backend+" has failed over",
					slices.Insert(replace, 0, admin.Run(back+rejoinFlag(v, st)))...),
				"it has failed over to %s, and may have mail that %s", st.Replica, kept)
		case st.State == StateReturned && job != nil && job.State != "done":
			add(admin.LevelProblem, "fence",
				admin.Diagnose("return-failed", "The return of "+st.Backend+" has not completed", resume...),
				"its return has not completed, so it may have mail that exists nowhere else: %s", cmp.Or(job.Error, job.State))
		case st.State == StateReturned && job != nil && job.Recovery != nil && job.Recovery.Lost > 0:
			add(admin.LevelProblem, "fence",
				admin.Diagnose("older-copies", st.Backend+" has copies of lost users", resume...),
				"it has older copies of %s that another backend has lost", admin.Count(job.Recovery.Lost, "user"))
		case st.State == StateReturned && job != nil && job.Recovery != nil && job.Recovery.Left > 0:
			add(admin.LevelProblem, "fence",
				admin.Diagnose("data-left", "Some data is only on "+st.Backend,
					slices.Insert(resume, 0, admin.See("docs/runbooks/failover.md#if-data-stays-on-the-old-server"))...),
				"data of %s is only there, such as %s", admin.Count(job.Recovery.Left, "user"), job.Recovery.FirstLeft)
		case st.State == StateReturned && rejoinObstacle(v, mbox.Server(st.Replica)) == nil:
			add(admin.LevelNotice, "fence",
				admin.Diagnose("returned", st.Backend+" has returned", admin.Run(back+" --rejoin"),
					admin.Run(back+" --discard").When("or to empty it")),
				"it has returned, and has only stale copies; %s has no replica", st.Replica)
		case st.State == StateReturned:
			add(admin.LevelNotice, "fence",
				admin.Diagnose("returned", st.Backend+" has returned", admin.Run(back+" --discard")),
				"it has returned, and has only stale copies")
		default:
			list = append(list, replication.Findings(st.facts)...)
			if st.Lag != nil && st.Lag.Agentless() {
				agentless = append(agentless, st.Backend)
			}
		}
	}
	return append(list, replication.AgentFindings(agentless)...)
}

// expiringCopy returns a deleted copy on the successor of one of the missing mailboxes. align leaves such a copy where cyr_expire
// purges it if Cyrus refuses the rename.
func (s *Service) expiringCopy(v *fsm.View, st Status) mbox.Name {
	ns := s.admin.Namespace()
	for _, e := range recordsAt(v, mbox.Server(st.Backend)) {
		for _, c := range names.Deleted(v, ns, e.Name) {
			if c.Original == e.Name && string(c.Location.Server()) == st.Replica && !cyrussync.IsSetAside(ns, c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

func gauge(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help+" On the leader.", []string{"backend"}, nil)
}

var (
	descSeconds   = gauge("murder_backend_replica_lag_seconds", "Upper bound of the time by which a backend's replica is behind, measured with markers.")
	descMessages  = gauge("murder_backend_replica_lag_messages", "Messages that a backend's replica is known to lack.")
	descUp        = gauge("murder_backend_replica_up", "1 if a backend's replica could be read in the last comparison, else 0.")
	descStopped   = gauge("murder_backend_replication_stopped", "1 if a backend's replication makes no progress although both servers respond, else 0.")
	descLost      = gauge("murder_backend_redundancy_lost", "1 if a backend has no working replica although it is meant to have one, else 0.")
	descProtected = gauge("murder_backend_protected", "1 if a backend's acknowledged mail is on its replica too, else 0. Only with synchronous replication.")
	descDeferring = gauge("murder_backend_sync_deferring", "1 if a backend's mail is deferred because it requires a working replica, else 0.")
	descFenced    = gauge("murder_backend_fenced", "1 from a backend's failover until a return has reached it, else 0.")
)

type collector struct{ *Service }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descSeconds, descMessages, descUp, descStopped, descLost, descProtected, descDeferring, descFenced} {
		ch <- d
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	if !c.monitor.Leads() {
		return
	}
	one := map[bool]int{true: 1}
	for _, st := range c.statuses() {
		set := func(d *prometheus.Desc, value int) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), st.Backend)
		}
		if set(descFenced, one[st.State == StateFenced || st.Job != nil && st.Job.Step == stepWaiting && !st.Job.Finished]); st.Lag != nil {
			set(descUp, one[st.Lag.ReplicaError == ""])
			set(descStopped, one[st.Lag.Stopped != ""])
		}
		if st.Sync != fsm.SyncOff {
			set(descProtected, one[st.Protected])
			set(descDeferring, one[st.Deferring])
		}
		if st.Redundancy != "" {
			set(descLost, one[st.Redundancy == replication.RedundancyLost])
		}
		if st.Lag != nil && !st.Lag.Measured.IsZero() {
			set(descSeconds, st.Lag.Seconds)
			set(descMessages, st.Lag.Messages)
		}
	}
}
