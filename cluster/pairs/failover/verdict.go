package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

// This file connects failovers with the record of whether a synchronous pair is protected (package syncrep).

// Inspect implements syncrep.Pairs.
func (s *Service) Inspect(backend, replica mbox.Server) syncrep.Inspector {
	return s.monitor.Inspect(backend, replica)
}

// Unresponsive implements syncrep.Pairs.
func (s *Service) Unresponsive(backend mbox.Server) bool {
	lag := s.monitor.Lag(backend)
	return lag != nil && lag.BackendError != ""
}

// FailsOverAutomatically implements syncrep.Pairs.
func (s *Service) FailsOverAutomatically(backend mbox.Server) bool {
	v := s.host.State()
	partner := v.Pair(backend).Replica()
	if partner == "" {
		partner = backends.Unreplicated(v)[backend]
	}
	return partner != "" && autoWait(v, backend, partner) > 0
}

// objectionOf returns why a verdict, which may be nil, forbids an automatic failover.
func objectionOf(verdict *syncrep.Verdict) error {
	if verdict == nil || verdict.Safe {
		return nil
	}
	text := verdict.Summary()
	return errors.New(strings.ToLower(text[:1]) + text[1:])
}

// seal follows the fence. An automatic failover ends here unless the replica has all acknowledged mail.
func (s *Service) seal(ctx context.Context, t *jobs.Task, p params) error {
	verdict, err := s.cfg.Sync.Seal(ctx, p.Backend)
	if err != nil {
		return jobs.Postpone(retryDelay, err)
	}

	why := objectionOf(verdict)
	switch {
	case why == nil || !p.Automatic:
		return nil
	case verdict.Unknown && s.host.Now().Sub(time.Unix(t.Job.Created, 0)) < decisionLife: // a node may only be slow
		return jobs.Postpone(retryDelay, why)
	}
	s.host.Log.Warn("automatic failover canceled", "backend", p.Backend, "err", why)
	return s.giveUp(ctx, p, jobs.Aborted(why.Error()))
}

// describeVerdict is the part of a plan about a pair with a record. unreachable counts the mailboxes that will not switch.
func describeVerdict(backend string, verdict syncrep.Verdict, unreachable int) string {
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

	r := Report{Status: Status{Backend: string(name)}, Applied: req.Apply}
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
func (s *Service) auditFailover(p params, by string) {
	e := admin.SiteEvent{Kind: admin.EventBackend, Subject: string(p.Backend), Text: "failed over to " + string(p.Replica), By: by}
	s.host.Audit(e)

	switch _, verdict := s.cfg.Sync.Describe(p.Backend); {
	case verdict == nil:
		return
	case verdict.Safe:
		e.Text = "was protected until it failed: its replica has all acknowledged mail"
	default:
		e.Text, e.Bad = "may have lost acknowledged mail. "+verdict.Summary(), true
	}
	s.host.Audit(e)
}
