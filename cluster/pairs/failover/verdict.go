package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

// This file connects failovers with the record of whether a synchronous pair is protected (package syncrep).

// objectionOf returns why a verdict, which may be nil, forbids an automatic failover.
func objectionOf(verdict *supervisor.Verdict) error {
	if verdict == nil || verdict.Safe {
		return nil
	}
	text := verdict.Summary()
	return errors.New(strings.ToLower(text[:1]) + text[1:])
}

// seal follows the fence. An automatic failover ends here unless the replica has all acknowledged mail.
func (s *Service) seal(ctx context.Context, t *jobs.Task, p pairjob.Params) error {
	verdict, err := s.cfg.Sync.Seal(ctx, p.Backend)
	if err != nil {
		return jobs.Postpone(pairjob.RetryDelay, err)
	}

	why := objectionOf(verdict)
	switch {
	case why == nil || !p.Automatic:
		return nil
	case verdict.Unknown && s.host.Now().Sub(time.Unix(t.Job.Created, 0)) < decide.DecisionLife: // a node may only be slow
		return jobs.Postpone(pairjob.RetryDelay, why)
	}
	s.host.Log.Warn("automatic failover canceled", "backend", p.Backend, "err", why)
	return s.giveUp(ctx, p, jobs.Aborted(why.Error()))
}

// describeVerdict is the part of a plan about a pair with a record. unreachable counts the mailboxes that will not switch.
func describeVerdict(backend string, verdict supervisor.Verdict, unreachable int) string {
	switch {
	case verdict.Safe && unreachable > 0:
		return "The pair was protected, but users will not reach the mailboxes that are named below."
	case verdict.Safe:
		return verdict.Summary() + ": the pair was protected.\nMail that has bypassed the frontends stays on " + backend +
			" until murderctl backend return recovers it."
	}
	return fmt.Sprintf("WARNING: %s.\nTo list that mail: %s", verdict.Summary(), syncrep.TraceCommand(backend))
}

// dismiss ends the report of mail that a backend's failovers may have lost.
func (s *Service) dismiss(ctx context.Context, req Request) (Report, error) {
	v, name, err := s.admin.Find(ctx, backends.Operation{Name: "reports of lost mail"}, req.Backend)
	if typed := mbox.Server(req.Backend); err != nil && s.host.Role == identity.Coordinator && len(syncrep.Losses(s.host.State(), typed)) > 0 {
		v, name, err = s.host.State(), typed, nil // it has been removed since
	}
	if err != nil {
		return Report{}, err
	}
	losses := syncrep.Losses(v, name)
	if len(losses) == 0 || v.Pair(name).State == fsm.PairFailingOver {
		return Report{}, outcome.Refuse("there is nothing to dismiss: murderctl doctor reports no lost mail for %s", name)
	}

	r := Report{Status: pairstatus.Status{Backend: string(name)}, Applied: req.Apply}
	for _, verdict := range losses {
		r.Plan += verdict.Summary() + ".\n"
	}
	r.Plan += fmt.Sprintf("This will no longer be reported as a problem, and recovers nothing. Save the list of that mail first: %s",
		syncrep.TraceCommand(name))
	if !req.Apply {
		return r, nil
	}
	return r, s.cfg.Sync.Dismiss(ctx, name)
}

// auditFailover records a completed failover, with its verdict if it has one.
func (s *Service) auditFailover(p pairjob.Params, by string) {
	e := admin.SiteEvent{Kind: admin.EventBackend, Subject: string(p.Backend), Text: "failed over to " + string(p.Replica), By: by}
	s.host.Audit(e)

	switch _, verdict := syncrep.Describe(s.host.State(), s.cfg.Pairs.Facts(p.Backend)); {
	case verdict == nil:
		return
	case verdict.Safe:
		e.Text = "was protected until it failed: its replica has all acknowledged mail"
	default:
		e.Text, e.Bad = "may have lost acknowledged mail. "+verdict.Summary(), true
	}
	s.host.Audit(e)
}
