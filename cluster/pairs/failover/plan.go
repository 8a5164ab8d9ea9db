package failover

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// failoverPlan has the facts that decide a failover, and those that only its description needs.
type failoverPlan struct {
	decide.FailoverFacts
	v         *fsm.View
	aligned   decide.Alignment
	point     replication.Point
	history   lineage.History // since point
	lag       *supervisor.Lag
	verdict   *supervisor.Verdict
	fenceExec []string
	stalled   string // see stalledBy
}

// planFailover serves an operator, and the leader if the request has an outage.
func (s *Service) planFailover(ctx context.Context, req Request) (Report, error) {
	if req.outage != nil {
		if err := s.refuseDuringRestart(ctx, mbox.Server(req.Backend)); err != nil {
			return Report{}, err
		}
	}

	p, err := s.collect(ctx, req)
	if err != nil {
		return Report{}, err
	}
	job, blocked := decide.Failover(p.FailoverFacts)
	r := p.report(job, blocked)

	switch {
	case !req.Apply:
		return r, nil
	case blocked != "":
		return r, outcome.Refuse("%s", blocked)
	case ctx.Err() != nil: // the test of the backend was interrupted
		return r, ctx.Err()
	case p.Automatic && req.outage.Alive != nil && s.respondedWithin(job.Backend, decide.AutoWait(p.v, job.Backend, job.Replica)):
		return r, outcome.Refuse("%s has responded again while its failover was planned", job.Backend)
	}
	return s.submit(ctx, r, pairjob.KindFailover, job, req.By)
}

// collect tests both servers.
func (s *Service) collect(ctx context.Context, req Request) (*failoverPlan, error) {
	v, backend, err := s.find(ctx, req.Backend)
	if err != nil {
		return nil, err
	}
	replica, err := decide.FailoverTarget(v, backend)
	if err != nil {
		return nil, err
	}
	p := &failoverPlan{v: v, FailoverFacts: decide.FailoverFacts{Backend: backend, Pair: v.Pair(backend),
		IsOff: req.IsOff, Force: req.Force, IfDown: req.IfDown, Automatic: req.outage != nil}}

	// Only these requests treat a hung server differently from a slow one.
	patient := p.Automatic || req.IsOff && req.Force && req.Apply
	tested, stalled := make(chan decide.Liveness, 1), make(chan string, 1) // side by side, because each can wait for a dead node
	if p.Automatic && req.outage.Alive != nil {                            // no operator reads this plan's warnings
		stalled <- ""
		tested <- *req.outage.Alive
	} else {
		go func() { stalled <- s.stalledBy(ctx, replica) }()
		go func() { tested <- s.liveness(ctx, backend, patient) }()
	}
	if err := s.examineReplica(ctx, p); err != nil {
		return nil, outcome.Refuse("nothing was done: the replica %s cannot be read: %v. Start Cyrus there, and mount its partitions; "+
			"to test it: %s", replica, err, admin.Suggest("backend check", replica))
	}
	p.Alive = <-tested

	p.lag = s.cfg.Status.LagOf(ctx, backend)
	if p.lag == nil || p.point.RolledBack { // nil if the leader is new, or the failover is being repeated
		p.lag = p.point.Lag()
	}
	if p.verdict, err = s.cfg.Sync.Judge(ctx, backend); err != nil {
		return nil, err
	}
	if p.Automatic && !req.outage.ClosedSince.IsZero() && p.Alive.Greets() {
		p.OpensNothing = s.opensNothing(ctx, backend)
	}
	p.fenceExec, p.history = s.cfg.FenceExec(), lineage.Read(v, p.point.Index)
	p.stalled = <-stalled

	lag := cmp.Or(p.lag, new(supervisor.Lag))
	p.CanPowerOff, p.FenceOptional = len(p.fenceExec) > 0, p.Automatic && decide.AutoFence(v, backend, replica) == decide.FenceOptional
	p.Doubted, p.Unprotected = len(p.aligned.Doubted()), objectionOf(p.verdict)
	p.Restored, p.RolledBack = lag.Restored, p.point.RolledBack
	if !p.history.Covers(lag.Reached) {
		p.HistoryGap = time.Unix(p.history.Begins, 0)
	}
	return p, nil
}

func (p *failoverPlan) report(job pairjob.Params, blocked string) Report {
	r := Report{Status: pairstatus.Of(p.v, p.Backend, nil), Mailboxes: len(p.Records.Present), Blocked: blocked}
	r.Replica, r.Lag, r.Acknowledged = string(job.Replica), p.lag, p.verdict
	for _, e := range p.Records.Present {
		if e.Name.IsInbox() {
			r.Users++
		}
	}

	r.Missing, r.MissingNames = len(p.Records.Lacking), nil
	for _, e := range p.Records.Lacking[:min(r.Missing, maxNamed)] {
		r.MissingNames = append(r.MissingNames, string(e.Name))
	}
	r.Plan = p.describe(r, job)
	return r
}

func (p *failoverPlan) describe(r Report, job pairjob.Params) string {
	v, aligned := p.v, p.aligned
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("%s.", p.Alive)
	line("It will be fenced: frontends stop using it, and MUPDATE refuses it.")
	if !job.IsOff && p.CanPowerOff {
		line("Then this command must succeed: %s %s", strings.Join(p.fenceExec, " "), r.Backend)
		line("If that hangs at the step fencing, power the server off, and repeat this command with --is-off.")
	}
	line("%s with %s will switch to %s.", admin.Count(r.Users, "user"), admin.Count(r.Mailboxes, "mailbox"), r.Replica)
	mode := v.SyncMode(p.Backend)
	if p.point.RolledBack {
		line("WARNING: %s.", decide.DescribeRollback(job.Replica))
		mode = fsm.SyncOff // acknowledged mail is lost too
	}
	if r.Acknowledged != nil {
		line("%s", describeVerdict(r.Backend, *r.Acknowledged, r.Missing))
	} else {
		line("%s", describeLoss(r.Backend, r.Lag, mode))
	}
	if r.Acknowledged == nil || !r.Acknowledged.Safe {
		line("Mail that was not replicated stays on %s until murderctl backend return recovers it.", r.Backend)
		line("If users cannot do without that mail, repair %s instead.", r.Backend)
	}
	line("If you use calalarmd, start it on %s afterwards, and disable it on %s.", r.Replica, r.Backend)
	line("If your MTA delivers directly to backends, requeue its mail for %s before that starts again, or no user will see it.", r.Backend)
	if !p.point.Relayed {
		line("If %s replicates directly, without the relay, keep it off afterwards: it would overwrite %s.", r.Backend, r.Replica)
	}
	if p.history.Blind() {
		line("No marker is stored for the replica, so access rights that it lacks are dropped.")
	}
	if !p.HistoryGap.IsZero() {
		line("If its replication stopped long ago, a name that was reused since then opens the earlier owner's mail.")
	}
	doubted := aligned.Doubted()
	if n := len(aligned.Renames) + len(aligned.Aside) - len(doubted); n > 0 {
		line("The replica has missed the renaming or deletion of %s, which is repeated there.", admin.Count(n, "mailbox"))
	}
	if n := len(doubted); n > 0 {
		names := admin.Examples(doubted[:min(n, maxNamed)], n)
		line("%d of its mailboxes may be earlier ones of the same name. They are set aside, where no user reaches them: %s", n, names)
		// A return brings back only those that the backend has too. One that was restored from a backup may not.
		line("If a user still misses one's mail after the return, check whose it is, and restore it with murderctl mailbox undelete: %s", names)
	}
	if r.Missing > 0 {
		line("The replica lacks %s, which will stay unavailable, with mail deferred: %s", admin.Count(r.Missing, "mailbox"), admin.Examples(r.MissingNames, r.Missing))
	}
	for m := range v.HeldMoves {
		if v.MoveDependsOn(m, p.Backend) {
			line("%s is in the middle of a move: check it with murderctl move status.", m.Name)
		}
	}
	if fault := p.Ready.Fault(job.Replica); fault != "" && fault != r.Blocked {
		line("WARNING: %s.", fault)
	}
	return strings.TrimSpace(b.String()) + stallWarning(p.stalled, job.Replica, p.Ready.NoJournal) +
		deferralWarning(v, p.Backend, job.Replica) + releaseWarning(v.SyncMode(job.Replica), p.Ready)
}

// describeLoss says which mail the replica can lack, by its lag. mode is set before cluster version 7, when nothing records
// whether the pair was protected.
func describeLoss(backend string, lag *supervisor.Lag, mode fsm.SyncMode) (text string) {
	const layout = time.DateTime + " MST"
	if lag != nil && !lag.Measured.IsZero() {
		text = fmt.Sprintf("The replica was %s when %s last responded, at %s.\n", lag, backend, lag.Measured.Format(layout))
	}
	if lag == nil || !lag.Known() {
		return text + "The replica's lag is unknown. Any amount of mail can be missing."
	}

	text += fmt.Sprintf("Mail that arrived after %s can be missing", lag.Reached.Format(layout))
	if mode != fsm.SyncOff {
		text += fmt.Sprintf(", unless a frontend acknowledged it while the pair was protected (%s)", mode)
	}
	return text + "."
}
