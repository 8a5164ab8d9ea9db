package failover

import (
	"context"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/relay"
	"murder/cluster/peer/outcome"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

// The steps of a failover.
const (
	stepFencing   = "fencing"
	stepPreparing = "preparing"
	stepSwitching = "switching"
)

func firstNames(records []mbox.Entry) (names []string) {
	for _, e := range records[:min(len(records), maxNamed)] {
		names = append(names, string(e.Name))
	}
	return names
}

func (s *Service) planFailover(ctx context.Context, req Request) (Report, error) {
	v, b, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	replica, err := failoverTarget(v, b.Name)
	if err != nil {
		return Report{}, err
	}

	// Only these requests treat a hung server differently from a slow one.
	patient := req.automatic || req.IsOff && req.Force && req.Apply
	tested, stalled := make(chan liveness, 1), make(chan string, 1) // side by side, because each can wait for a dead node
	if req.alive != nil {                                           // no operator reads this plan's warnings
		stalled <- ""
		tested <- *req.alive
	} else {
		go func() { stalled <- s.stalledBy(ctx, replica) }()
		go func() { tested <- s.liveness(ctx, b.Name, patient) }()
	}

	aligned, records, ready, err := s.examineReplica(ctx, v, b.Name, replica, req.automatic)
	if err != nil {
		return Report{}, outcome.Refuse("nothing was done: the replica %s cannot be read: %v. Start Cyrus there, and mount its partitions; "+
			"to test it: %s", replica, err, admin.Suggest("backend check", replica))
	}

	alive := <-tested
	r := Report{Status: statusOf(v, b.Name, nil), Mailboxes: len(records.present)}
	r.Replica, r.Lag = string(replica), s.lagOf(ctx, b.Name)
	if r.Lag == nil || aligned.point.RolledBack { // nil if the leader is new, or the failover is being repeated
		r.Lag = aligned.point.Lag()
	}
	if r.Acknowledged, err = s.cfg.Sync.Judge(ctx, b.Name); err != nil {
		return Report{}, err
	}
	r.Missing, r.MissingNames = len(records.lacking), firstNames(records.lacking)
	for _, e := range records.present {
		if e.Name.IsInbox() {
			r.Users++
		}
	}

	fenceExec := s.cfg.FenceExec()
	facts := failoverFacts{backend: b.Name, replica: replica, repeated: v.Pair(b.Name).Replaced(), canPowerOff: len(fenceExec) > 0,
		fenced: v.Fenced(b.Name), alive: alive, ready: ready, records: records, doubted: len(aligned.doubted()), restored: r.Lag != nil && r.Lag.Restored,
		rolledBack: aligned.point.RolledBack, unprotected: objectionOf(r.Acknowledged)}
	if req.spoolClosed && facts.alive.greets() {
		facts.opensNothing = s.opensNothing(ctx, b.Name)
	}
	h := lineage.Read(v, aligned.point.Index)
	if !coversLag(h, r.Lag) {
		facts.historyGap = time.Unix(h.Begins, 0)
	}

	isOff := facts.isOff(req)
	r.Blocked = facts.obstacle(req)
	r.Plan = describeFailover(v, h, r, aligned, facts.alive, isOff, fenceExec)
	if fault := ready.fault(replica); fault != "" && fault != r.Blocked {
		r.Plan += "\nWARNING: " + fault + "."
	}
	r.Plan += stallWarning(<-stalled, replica, ready.noJournal) + deferralWarning(v, b.Name, replica) + releaseWarning(v.SyncMode(replica), ready)
	if !req.Apply {
		return r, nil
	}
	if r.Blocked != "" {
		return r, outcome.Refuse("%s", r.Blocked)
	}
	if err := ctx.Err(); err != nil { // the test of the backend was interrupted
		return r, err
	}
	if req.alive != nil && s.respondedWithin(b.Name, autoWait(v, b.Name, replica)) {
		return r, outcome.Refuse("%s has responded again while its failover was planned", b.Name)
	}
	r.Status, err = s.submit(ctx, kindFailover, params{Backend: b.Name, Replica: replica, IsOff: isOff, Automatic: req.automatic,
		Rejoin: v.Pair(b.Name).State == fsm.PairReturned}, req.By)
	r.Applied = err == nil
	return r, err
}

func describeFailover(v *fsm.View, h lineage.History, r Report, aligned alignment, alive liveness, isOff bool, fenceExec []string) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("%s.", alive)
	line("It will be fenced: frontends stop using it, and MUPDATE refuses it.")
	if !isOff && len(fenceExec) > 0 {
		line("Then this command must succeed: %s %s", strings.Join(fenceExec, " "), r.Backend)
		line("If that hangs at the step fencing, power the server off, and repeat this command with --is-off.")
	}
	line("%s with %s will switch to %s.", admin.Count(r.Users, "user"), admin.Count(r.Mailboxes, "mailbox"), r.Replica)
	mode := v.SyncMode(mbox.Server(r.Backend))
	if aligned.point.RolledBack {
		line("WARNING: %s.", describeRollback(mbox.Server(r.Replica)))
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
	if !aligned.point.Relayed {
		line("If %s replicates directly, without the relay, keep it off afterwards: it would overwrite %s.", r.Backend, r.Replica)
	}
	if h.Blind() {
		line("No marker is stored for the replica, so access rights that it lacks are dropped.")
	}
	if !coversLag(h, r.Lag) {
		line("If its replication stopped long ago, a name that was reused since then opens the earlier owner's mail.")
	}
	doubted := aligned.doubted()
	if n := len(aligned.renames) + len(aligned.aside) - len(doubted); n > 0 {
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
		if v.MoveDependsOn(m, mbox.Server(r.Backend)) {
			line("%s is in the middle of a move: check it with murderctl move status.", m.Name)
		}
	}
	return strings.TrimSpace(b.String())
}

func describeRollback(replica mbox.Server) string {
	return fmt.Sprintf("the replica %s has older data than it had before, as after a restore from a backup", replica)
}

// describeLoss says which mail the replica can lack, by its lag. mode is set before cluster version 7, when nothing records
// whether the pair was protected.
func describeLoss(backend string, lag *Lag, mode fsm.SyncMode) (text string) {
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

// failOver is the job. Every step can be repeated.
func (s *Service) failOver(ctx context.Context, t *jobs.Task, p params) error {
	if t.Item.Step != stepPreparing && t.Item.Step != stepSwitching {
		if err := s.fence(ctx, t, p); err != nil {
			return err
		}
	}

	var has map[mbox.Name]bool
	var err error
	if t.Item.Step != stepSwitching {
		if err := advance(t, stepPreparing); err != nil {
			return err
		}
		if has, err = s.prepare(ctx, p); err != nil {
			return jobs.Postpone(retryDelay, err)
		}
		if err := advance(t, stepSwitching); err != nil {
			return err
		}
	}

	switched, missing, err := s.switchRecords(ctx, t, p, has)
	if err != nil {
		return jobs.Postpone(retryDelay, err)
	}
	s.auditFailover(p, t.Job.By)
	s.host.Log.Warn("backend failed over", "backend", p.Backend, "replica", p.Replica, "mailboxes", switched, "missing", missing)
	return nil
}

// advance records the next step, unless the job has been paused or aborted.
func advance(t *jobs.Task, step string) error {
	if err := t.Continue(); err != nil {
		return err
	}
	return t.Step(step, "")
}

// fence returns nil once nothing on the backend can reach users or the replica.
func (s *Service) fence(ctx context.Context, t *jobs.Task, p params) error {
	if !s.host.State().Fenced(p.Backend) {
		switch err := s.checkWritable(ctx, p.Replica); {
		case err != nil && p.Automatic: // doctor reports it, because nobody has seen it
			return jobs.Permanent(fmt.Errorf("%w. After that, murderctl backend replica auto clears this error", err))
		case err != nil:
			return jobs.Aborted(fmt.Sprintf("nothing was changed: %v", err))
		}
	}
	if err := t.Step(stepFencing, ""); err != nil {
		return err
	}
	if p.Automatic {
		if err := s.fenceUnattended(ctx, t, p); err != nil {
			return err
		}
	} else if err := s.setFence(ctx, p.Backend, p.Replica); err != nil {
		return jobs.Postpone(retryDelay, err)
	}

	if err := s.seal(ctx, t, p); err != nil {
		return err
	}

	stopped := make(chan error, 1) // a dead coordinator's lease expires while the backend is powered off
	go func() { stopped <- relay.AwaitStopped(ctx, s.host, p.Backend) }()
	if !p.IsOff {
		if err := s.powerOffFenced(ctx, p); err != nil {
			return err
		}
	}
	if err := <-stopped; err != nil {
		return jobs.Postpone(retryDelay, err)
	}
	return nil
}

// powerOffFenced never takes both servers of a pair. Each job stores its own fence before it reads the other server's, so of two
// opposite failovers at least one stops here.
func (s *Service) powerOffFenced(ctx context.Context, p params) error {
	if _, err := s.host.Barrier(ctx); err != nil {
		return jobs.Postpone(retryDelay, err)
	}
	if s.host.State().Fenced(p.Replica) {
		return s.giveUp(ctx, p, jobs.Permanent(fmt.Errorf("%s was not powered off, because %s is fenced too: see murderctl backend replica list", p.Backend, p.Replica)))
	}

	if s.mayStayOn(ctx, p) {
		return s.tryPowerOff(ctx, p.Backend)
	}
	err := s.powerOff(ctx, p.Backend)
	switch {
	case err == nil:
		return nil
	case p.Automatic: // no operator is there to lift the fence if the backend recovers
		return s.giveUp(ctx, p, jobs.Permanent(fmt.Errorf("%w; the fence is lifted. Fail over by hand, because this pair's next automatic attempt is in an hour. "+
			"After you correct the program, murderctl backend replica auto clears this error", err)))
	}
	return jobs.Permanent(fmt.Errorf("%w; power %s off and run murderctl backend fail-over %[2]s --is-off --yes, "+
		"or lift the fence with murderctl backend return %[2]s", err, p.Backend))
}

// giveUp ends a failover with a result. It lifts the fence, unless users have switched, as by another job.
func (s *Service) giveUp(ctx context.Context, p params, result error) error {
	if err := ctx.Err(); err != nil { // a test or the program was interrupted, and the next worker runs it again
		return jobs.Postpone(retryDelay, err)
	}
	if v := s.host.State(); !neverSwitched(v, v.Pair(p.Backend)) {
		return result
	}
	if err := s.liftFence(ctx, p.Backend); err != nil {
		return jobs.Postpone(retryDelay, err)
	}
	return result
}

// coversLag reports whether the history reaches back far enough for a replica. Its lag is nil if that is unknown.
func coversLag(h lineage.History, lag *Lag) bool {
	if lag == nil {
		return h.Covers(time.Time{})
	}
	return h.Covers(lag.Reached)
}
