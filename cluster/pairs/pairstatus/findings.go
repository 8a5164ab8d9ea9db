package pairstatus

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/recovery"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/syncrep"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// findings are the leader's, so that each appears once.
func (s *Service) findings() (list []admin.Finding) {
	if !s.cfg.Pairs.Leads() {
		return nil
	}
	v := s.host.State()
	var agentless []string
	for _, st := range s.Local() {
		back := admin.Suggest("backend return", st.Backend)
		add := func(level, kind string, d admin.Diagnosis, format string, args ...any) {
			list = append(list, admin.Finding{Level: level, Kind: kind, Subject: st.Backend, Detail: fmt.Sprintf(format, args...), Diagnosis: d})
		}
		list = append(list, st.syncFindings(v)...)
		resume := recovery.NextSteps(v, mbox.Server(st.Backend), st.Job)
		switch job := st.Job; {
		case job != nil && !job.Finished && job.Step == pairjob.StepWaiting:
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
			replace := admin.When("if its disks are lost", recovery.StepsIfLost(v, mbox.Server(st.Backend)))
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
		case st.State == StateReturned && decide.RejoinObstacle(v, mbox.Server(st.Replica)) == nil:
			add(admin.LevelNotice, "fence",
				admin.Diagnose("returned", st.Backend+" has returned", admin.Run(back+" --rejoin"),
					admin.Run(back+" --discard").When("or to empty it")),
				"it has returned, and has only stale copies; %s has no replica", st.Replica)
		case st.State == StateReturned:
			add(admin.LevelNotice, "fence",
				admin.Diagnose("returned", st.Backend+" has returned", admin.Run(back+" --discard")),
				"it has returned, and has only stale copies")
		default:
			list = append(list, replication.Findings(st.situation)...)
			if st.Lag != nil && st.Lag.Agentless {
				agentless = append(agentless, st.Backend)
			}
		}
	}
	return append(list, replication.AgentFindings(agentless)...)
}

// expiringCopy returns a deleted copy on the successor of one of the missing mailboxes. align leaves such a copy where cyr_expire
// purges it if Cyrus refuses the rename.
func (s *Service) expiringCopy(v *fsm.View, st Status) mbox.Name {
	login := s.cfg.Backends.Admin(backends.ReachFenced)
	ns := login.Namespace()
	for _, e := range pairjob.RecordsAt(v, mbox.Server(st.Backend)) {
		for _, c := range names.Deleted(v, ns, e.Name) {
			if c.Original == e.Name && string(c.Location.Server()) == st.Replica && !cyrussync.IsSetAside(ns, c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

// waitingFinding describes a return that has not begun. After an automatic failover, it is the first thing that an operator reads.
func (s Status) waitingFinding() admin.Finding {
	impact := "It failed over to " + s.Replica + " at " + s.FencedAt.Format(time.DateTime+" MST") + "."
	if s.switchedAll() { // lost mail has its own finding
		impact += " The replica had all acknowledged mail."
	}

	return admin.Finding{Level: admin.LevelProblem, Kind: "fence", Subject: s.Backend, Impact: impact,
		Detail: "its return is unfinished: " + cmp.Or(s.Job.Error, s.Job.Step),
		Diagnosis: admin.Diagnose("waiting", s.Backend+" has failed over, and has not returned",
			admin.Do("repair and start it, and the return continues automatically").
				When("if it is down, and has replicated through the relay as backend join sets it up"),
			admin.See("docs/runbooks/failover.md#when-the-server-is-back").When("otherwise"))}
}

// rejoinFlag completes the advice to return a fenced backend, if it can become its successor's replica.
func rejoinFlag(v *fsm.View, st Status) string {
	if v.Pair(mbox.Server(st.Replica)).State != fsm.PairSingle {
		return ""
	}
	return " --rejoin"
}

// syncFindings omits what other findings say: that a backend is down, or that its mail has no second copy.
func (s Status) syncFindings(v *fsm.View) []admin.Finding {
	down := s.Lag != nil && s.Lag.BackendError != ""
	if s.staysOff && !down {
		return []admin.Finding{{Level: admin.LevelProblem, Kind: "sync", Subject: s.Backend,
			Detail: fmt.Sprintf("%s cannot replicate synchronously: %s", s.Backend, s.UnprotectedReason),
			Impact: fmt.Sprintf("A lost disk on %s can lose acknowledged mail.", s.Backend),
			Diagnosis: admin.Diagnose("stays-off", s.Backend+" is not protected yet",
				admin.Do("remove that cause, and the pair gets the mode prefer automatically"),
				admin.Run(admin.Suggest("backend replica sync", s.Backend)+" off").When("or to accept that risk"))}}
	}

	delayed := s.Protection != nil && s.Protection.Delay != "" && s.Sync != fsm.SyncOff
	if !s.syncFails && delayed && !down && !s.LacksReplica() {
		return []admin.Finding{{Level: admin.LevelProblem, Kind: "sync", Subject: s.Backend, Since: s.Protection.Since,
			Detail: fmt.Sprintf("%s is not protected: %s", s.Backend, s.Protection.Delay),
			Impact: fmt.Sprintf("A lost disk on %s can lose acknowledged mail, and it does not fail over automatically.", s.Backend),
			Diagnosis: admin.Diagnose("unprotected", s.Backend+" is not protected",
				admin.Do("remove that cause, and the pair recovers by itself").
					See("docs/guides/replicas.md#if-the-replica-is-running"))}}
	}
	if !s.syncFails || down && !s.LacksReplica() || s.LacksReplica() && !s.Deferring {
		return nil
	}

	f := syncrep.Finding(mbox.Server(s.Backend), s.Sync, s.UnprotectedReason)
	if s.stalled && s.Sync == fsm.SyncRequire {
		f = syncrep.Finding(mbox.Server(s.Backend), fsm.SyncPrefer, s.UnprotectedReason)
		f.Impact = "Their mail is deferred. That of the other users is protected."
	}
	if s.Lag != nil && (s.Lag.ReplicaError != "" || s.Lag.RelayError != "") {
		f.PartOf = s.Replica
	}
	if s.Replica == "" && !s.Deferring {
		steps := admin.NewReplicaSteps("NAME", s.Backend)
		for b := range v.RegisteredBackends { // an empty successor has no finding about its redundancy
			if string(v.Pair(b.Name).Replacement()) == s.Backend {
				rejoin := admin.Run(admin.Suggest("backend return", b.Name, "--rejoin"))
				steps = slices.Insert(admin.When(admin.IfLost, recovery.StepsIfLost(v, b.Name)), 0, rejoin)
				break
			}
		}
		waive := admin.Run(admin.Suggest("backend replica sync", s.Backend) + " off").When(admin.IfNeedsNoReplica)
		f.Advise(append(steps, waive)...)
	}
	return []admin.Finding{f}
}
