package failover

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/jobs"
	"murder/cluster/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// The steps of a failover.
const (
	stepFencing   = "fencing"
	stepSwitching = "switching"
)

const (
	fenceLimit = 2 * time.Minute
	// aliveLimit is how long a plan waits for the backend that is believed to be dead.
	aliveLimit = 2 * time.Second
	// A log entry is closed at the next user after switchBytes of names, and within a user after four times that.
	switchBytes = 32 << 10
)

// sorted are a backend's records by what its replica has.
type sorted struct {
	present, lacking []mbox.Entry
	deleted          []mbox.Entry // lacking, and deleted anyway
}

func sortRecords(v *fsm.View, server mbox.Server, replica listing) (s sorted) {
	for _, e := range recordsAt(v, server) {
		switch {
		case replica.has(e.Name):
			s.present = append(s.present, e)
		case v.InDeletedTree(e.Name):
			s.deleted = append(s.deleted, e)
		default:
			s.lacking = append(s.lacking, e)
		}
	}
	return s
}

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
	replica := cmp.Or(b.Successor, replicaOf(v, b.Name))
	switch {
	case replica == "":
		return Report{}, outcome.Refuse("%s has no replica: if a server has its copies, declare it with murderctl backend replica set %[1]s --on REPLICA", b.Name)
	case v.Fenced(replica):
		return Report{}, outcome.Refuse("%s has already failed over to %s, which is fenced too", b.Name, replica)
	case b.Fence == fsm.Returned:
		return Report{}, outcome.Refuse("%s has failed over to %s and has returned: see murderctl backend return %[1]s", b.Name, replica)
	}
	listed, err := s.list(ctx, replica)
	if err != nil {
		return Report{}, outcome.Refuse("nothing was done: the replica %s cannot be read: %v", replica, err)
	}
	records := sortRecords(v, b.Name, listed)
	r := Report{Status: statusOf(v, b.Name, nil), Mailboxes: len(records.present)}
	r.Replica, r.Lag = string(replica), s.lagOf(ctx, b.Name)
	r.Missing, r.MissingNames = len(records.lacking), firstNames(records.lacking)
	for _, e := range records.present {
		if e.Name.IsInbox() {
			r.Users++
		}
	}
	// Repeating a completed failover picks up mailboxes that have been restored on the replica.
	isOff := req.IsOff || b.Fence == fsm.Fenced && !v.Standby(replica)
	alive, fenceExec := s.responds(ctx, b.Name), s.node.Load().FenceExec()
	switch {
	case alive && req.IsOff:
		r.Blocked = fmt.Sprintf("%s still responds, so it is not off. Stop it first: it would keep accepting mail that users never see", b.Name)
	case !isOff && len(fenceExec) == 0:
		r.Blocked = fmt.Sprintf("failover.fence_exec is not set, and %s may only be cut off from the coordinators. "+
			"Power it off, then run: murderctl backend fail-over %[1]s --is-off --yes", b.Name)
	}
	if r.Plan = describeFailover(v, r, alive, isOff, fenceExec); !req.Apply {
		return r, nil
	}
	if r.Blocked != "" {
		return r, outcome.Refuse("%s", r.Blocked)
	}
	r.Status, err = s.submit(ctx, kindFailover, params{Backend: b.Name, Replica: replica, IsOff: isOff}, req.By)
	r.Applied = err == nil
	return r, err
}

func (s *Service) responds(ctx context.Context, server mbox.Server) bool {
	ctx, cancel := context.WithTimeout(ctx, aliveLimit)
	defer cancel()
	c, err := dialer{s}.Dial(ctx, server)
	if err == nil {
		c.Close()
	}
	return err == nil
}

func describeFailover(v *fsm.View, r Report, alive, isOff bool, fenceExec []string) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	if alive {
		line("%s still responds to this coordinator.", r.Backend)
	} else {
		line("%s does not respond.", r.Backend)
	}
	line("It is fenced: frontends stop using it, and MUPDATE refuses it.")
	if !isOff && len(fenceExec) > 0 {
		line("Then this command must succeed: %s %s", strings.Join(fenceExec, " "), r.Backend)
	}
	line("%d users with %d mailboxes switch to %s.", r.Users, r.Mailboxes, r.Replica)
	if r.Lag == nil || !r.Lag.known() {
		line("The replica's lag is unknown: the current leader has not been able to compare all mailboxes. Any amount of mail can be missing.")
	} else {
		line("The replica was %s at %s.", r.Lag, r.Lag.Measured.Format(time.DateTime+" MST"))
		line("More can be missing: that omits later mail, and up to a day of changes to shared mailboxes, in long sessions, or by an MTA that bypasses the frontends.")
	}
	line("Mail that was not replicated stays on %s until murderctl backend return recovers it.", r.Backend)
	if r.Missing > 0 {
		line("The replica lacks %d mailboxes, which stay unavailable; mail for them is deferred: %s", r.Missing, ellipsis(r.MissingNames, r.Missing))
	}
	for m := range v.HeldMoves {
		if string(m.From) == r.Backend || string(m.To) == r.Backend {
			line("%s is in the middle of a move: check it with murderctl move status.", m.Name)
		}
	}
	return strings.TrimSpace(b.String())
}

func ellipsis(names []string, total int) string {
	if total > len(names) {
		return strings.Join(names, ", ") + ", ..."
	}
	return strings.Join(names, ", ")
}

// failOver is the job. Every step can be repeated.
func (s *Service) failOver(ctx context.Context, t *jobs.Task, p params) error {
	if t.Item.Step != stepSwitching {
		if err := t.Step(stepFencing, ""); err != nil {
			return err
		}
		err := s.update(ctx, p.Backend, func(b *fsm.Backend) {
			b.Fence, b.FencedAt, b.Successor = fsm.Fenced, cmp.Or(b.FencedAt, s.host.Now().Unix()), p.Replica
		})
		if err != nil {
			return jobs.Postpone(retryDelay, err)
		}
		if !p.IsOff {
			if err := s.powerOff(ctx, p.Backend); err != nil {
				return jobs.Permanent(fmt.Errorf("%w; power %s off and run murderctl backend fail-over %[2]s --is-off --yes, "+
					"or lift the fence with murderctl backend return %[2]s", err, p.Backend))
			}
		}
		if err := cmp.Or(t.Continue(), t.Step(stepSwitching, "")); err != nil {
			return err
		}
	}
	if err := s.switchRecords(ctx, t, p); err != nil {
		return jobs.Postpone(retryDelay, err)
	}
	return nil
}

func (s *Service) powerOff(ctx context.Context, server mbox.Server) error {
	argv := s.node.Load().FenceExec()
	if len(argv) == 0 {
		return fmt.Errorf("failover.fence_exec is not set on %s", s.host.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, fenceLimit)
	defer cancel()
	var out head
	cmd := exec.CommandContext(ctx, argv[0], slices.Concat(argv[1:], []string{string(server)})...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) { // it may leave a child behind
		return fmt.Errorf("failover.fence_exec failed on %s: %w: %q", s.host.ID, cmp.Or(ctx.Err(), err), bytes.TrimSpace(out))
	}
	if s.responds(ctx, server) {
		return fmt.Errorf("failover.fence_exec succeeded, but %s still responds", server)
	}
	return nil
}

// head keeps the beginning of a program's output.
type head []byte

func (h *head) Write(p []byte) (int, error) {
	*h = append(*h, p[:min(len(p), 200-len(*h))]...)
	return len(p), nil
}

func (s *Service) switchRecords(ctx context.Context, t *jobs.Task, p params) error {
	listed, err := s.list(ctx, p.Replica)
	if err != nil {
		return fmt.Errorf("waiting for the replica %s: %w", p.Replica, err)
	}
	if err := t.Continue(); err != nil {
		return err
	}
	records := sortRecords(s.host.State(), p.Backend, listed)
	if err := s.repoint(ctx, p.Backend, p.Replica, records.present); err != nil {
		return err
	}
	// The mark raises the alert for missing mailboxes, and lets murderctl backend forget remove them.
	if err := errors.Join(s.write(ctx, mbox.MarkMissing, records.lacking), s.write(ctx, mbox.Remove, records.deleted)); err != nil {
		return err
	}
	if err := s.update(ctx, p.Replica, func(b *fsm.Backend) { b.ReplicaOf, b.Pending = "", false }); err != nil {
		return err
	}
	s.host.Record(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(p.Backend), Text: "failed over to " + string(p.Replica), By: t.Job.By})
	s.host.Log.Warn("backend failed over", "backend", p.Backend, "replica", p.Replica, "mailboxes", len(records.present), "missing", len(records.lacking))
	return nil
}

// repoint changes the location of records, which are in mbox.OrderDB. A user's folders change together.
func (s *Service) repoint(ctx context.Context, from, to mbox.Server, records []mbox.Entry) error {
	for len(records) > 0 {
		c, size := fsm.FailOver{From: from, To: to}, 0
		for i, e := range records {
			if size > 4*switchBytes || size > switchBytes && fsm.MoveRoot(e.Name) != fsm.MoveRoot(records[i-1].Name) {
				break
			}
			c.Names, size = append(c.Names, e.Name), size+len(e.Name)
		}
		if err := s.host.Propose(ctx, c); err != nil {
			return err
		}
		records = records[len(c.Names):]
	}
	return nil
}
