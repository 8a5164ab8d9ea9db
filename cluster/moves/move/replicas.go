package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"murder/cluster/backends"
	"murder/cluster/consensus/lead"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/outcome"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// This file has what a move must know about replicas and failovers.

// followFailovers sets the backends that the attempt works on. A move continues with the successor of a backend that has
// failed over. A cleanup stays with the server that has the files.
func (w *worker) followFailovers(v *fsm.View) {
	w.From, w.To = v.CurrentName(w.From), v.CurrentName(w.To)
	if w.submittedFrom = w.From; w.task.Item.State != fsm.ItemCleaning {
		w.From, w.To = v.MoveEnd(w.From), v.MoveEnd(w.To)
		return
	}
	for _, server := range w.admin.Named() {
		if w.Via != 0 && checksum(server) == w.Via {
			w.From = server
		}
	}
}

func checksum(server mbox.Server) uint32 { return crc32.ChecksumIEEE([]byte(server)) }

// via is progress.Via for the present source.
func (w *worker) via() uint32 {
	if w.From == w.submittedFrom {
		return 0
	}
	return checksum(w.From)
}

// origin says what is known about the move's own copy.
func (w *worker) origin() cyrussync.Origin {
	if w.Via != w.via() || w.sourceLostData() {
		return cyrussync.Inherited
	}
	return cyrussync.Ours
}

// untilFenced runs an attempt, and interrupts it if one of its backends is fenced: a server without power closes no connection.
func (w *worker) untilFenced(ctx context.Context, run func(*worker, context.Context) error) error {
	fenced := func() bool { v := w.host.State(); return v.Fenced(w.From) || v.Fenced(w.To) }
	attempt, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !fenced() { // otherwise no connection to it is opened, and the other backend may be enough
		go func() {
			for tick := time.Tick(time.Second); !fenced(); {
				select {
				case <-tick:
				case <-attempt.Done():
					return
				}
			}
			cancel(backend.ErrFenced)
		}()
	}
	err := run(w, attempt)
	if _, decided := jobs.Action(err); decided {
		return err
	}
	if errors.Is(context.Cause(attempt), backend.ErrFenced) || errors.Is(err, backend.ErrFenced) && !w.aborting() {
		w.disconnect()
		return outage{fmt.Errorf("%s or %s is fenced: the move continues when the failover has finished", w.From, w.To)}
	}
	return err
}

// checkFences fails during a failover, and if one has left mailboxes of the user behind.
func (w *worker) checkFences(v *fsm.View) error {
	if v.Fenced(w.From) || v.Fenced(w.To) {
		return backend.ErrFenced
	}
	for _, e := range records(v, w.ns, w.Name) {
		if old := e.Location.Server(); v.Fenced(old) && !w.ns.IsDeleted(e.Name) {
			return jobs.Permanent(fmt.Errorf("%s is missing since the failover of %s: run murderctl backend return %[2]s, then %[3]s", e.Name, old, w.retryCommand()))
		}
	}
	return nil
}

// lostTarget returns the backend to which the user was switched, if that has failed over since.
func (w *worker) lostTarget(v *fsm.View) (fsm.Backend, bool) {
	submitted, _ := w.task.Item.Move()
	candidates := v.MovePath(submitted.To)
	for b := range v.RegisteredBackends {
		// The target may have failed over to a server that had rejoined as its replica. The path then ends before it.
		if v.Fenced(b.Name) && v.MoveEnd(b.Name) == v.MoveEnd(submitted.To) && w.Switched != 0 {
			candidates = append(candidates, b.Name)
		}
	}

	for _, server := range candidates {
		old, registered := v.Backend(server)
		if registered && v.Fenced(server) && old.FencedAt >= time.UnixMilli(w.Switched).Unix() {
			return old, true
		}
	}
	return fsm.Backend{}, false
}

// releaseEarly ends the hold before slow work, unless takeOver has work to do first.
func (w *worker) releaseEarly() error {
	if _, lost := w.lostTarget(w.host.State()); lost {
		return nil
	}
	return w.enter(stepFinishing)
}

// takeOver does for a user who was in the switch what a failover of the target does for the others: the successor may lack
// the last messages and changes of rights. It describes the folders that Cyrus refuses to change.
func (w *worker) takeOver(ctx context.Context) (refused []string, err error) {
	v := w.host.State()
	old, lost := w.lostTarget(v)
	if !lost {
		return nil, nil
	}
	acls := map[mbox.Name]mbox.ACL{}
	for _, e := range records(v, w.ns, w.Name) {
		if activeAt(e, w.To) {
			acls[e.Name] = cmp.Or(e.ACL, cyrussync.NoRights)
		}
	}
	failed, err := cyrussync.Failover{Backend: old.Name, At: old.FencedAt}.TakeOver(ctx, w.pair.Target, w.Name, acls)
	for name, why := range failed {
		refused = append(refused, fmt.Sprintf("%s may have an earlier ACL, and reuse UIDs: %v", name, why))
	}
	return refused, err
}

// retryAfterFailovers is the leader's task. It reopens the moves that have given up on a backend which has a successor now.
func (s *Service) retryAfterFailovers(ctx context.Context, _ *lead.Term) {
	handled := map[mbox.Server]int64{} // by FencedAt
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		v := s.host.State()
		for b := range v.RegisteredBackends {
			if v.Serving(b.Name) != b.Name && handled[b.Name] != b.FencedAt && s.retryFailed(ctx, v, b.Name) == nil {
				handled[b.Name] = b.FencedAt
			}
		}
	}
}

func (s *Service) retryFailed(ctx context.Context, v *fsm.View, server mbox.Server) (err error) {
	eachMove(v, func(it fsm.JobItem) {
		m, _ := it.Move()
		if err != nil || it.State != fsm.ItemFailed || it.Step == StepSuspect || v.CurrentName(m.From) != server && v.CurrentName(m.To) != server {
			return
		}
		c := Control{Action: Retry}
		if decode[progress](it.Data).Abort {
			c.Action = Abort
		}
		s.host.Log.Info("a failed move continues after a failover", "move", backends.MoveID(it.ID), "backend", server)
		err = s.controlMove(ctx, it, c)
	})
	return err
}

// waitingForReplica begins the error of a move that waits, so that findings recognizes it.
const waitingForReplica = "waiting for a replica: "

// awaitReplica postpones the move until the target's replica has the user. The source's replica drops the user at the switch,
// and so does the source itself from Cyrus 3.6.3 on: losing the target then would lose the mail.
func (w *worker) awaitReplica(ctx context.Context) error {
	if w.aborting() {
		return nil
	}

	behind := w.pair.AwaitReplica(ctx, w.Name)
	if errors.Is(behind, cyrussync.ErrReplicaBehind) && w.Step == fsm.MoveCopying { // later, the user can change the folders
		if err := w.pair.Resend(ctx, w.Name); err != nil {
			w.host.Log.Debug("cannot replicate a move's copy again", "mailbox", w.Name, "err", err)
		}
	}
	return w.postponeForReplica(behind)
}

// replicateLatest keeps the promise of a synchronous target for the mail that has arrived since awaitReplica.
func (w *worker) replicateLatest(ctx context.Context) error {
	if w.host.State().SyncMode(w.To) == fsm.SyncOff {
		return nil
	}
	if err := w.checkRequiredReplica(); err != nil {
		return err
	}
	return w.postponeForReplica(w.pair.ReplicateLatest(ctx, w.Name, w.snapshot))
}

// checkRequiredReplica postpones a move to a backend that would defer the user's mail.
func (w *worker) checkRequiredReplica() error {
	v := w.host.State()
	if v.SyncMode(w.To) != fsm.SyncRequire || v.Pair(w.To).Replica() != "" {
		return nil
	}
	return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s%s requires one, and has none; see murderctl doctor", waitingForReplica, w.To))
}

func (w *worker) postponeForReplica(err error) error {
	if errors.Is(err, cyrussync.ErrReplicaBehind) {
		return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s%w; see murderctl backend replica list", waitingForReplica, err))
	}
	return err
}

func (w *worker) logCleared() bool { return w.options.SyncLogCleared || w.SyncLogCleared }

func replicationAdvice(from, to mbox.Server) string {
	return fmt.Sprintf("%s may replicate to %s, and its sync_client could then delete the moved mail there, even if it starts much later. "+
		"Unless %[1]s will never run again: %[3]s. Then add --sync-log-cleared", from, to, cyrussync.StopReplication)
}

// checkPair refuses a route along which replication has run, in either direction. XFER logs the deletion of the user at the
// source, and a sync_client replays it whenever it starts (Cyrus: sync_support.c, do_unuser).
func (w *worker) checkPair() error {
	for _, l := range [...]link{{w.From, w.To}, {w.To, w.From}} {
		if !w.logCleared() && slices.Contains(directPrimaries(w.host.State(), l.to), l.from) {
			return jobs.Permanent(l.refusal())
		}
	}
	return nil
}

// directPrimaries omits those that replicated through the coordinators, which refuse them now.
func directPrimaries(v *fsm.View, server mbox.Server) []mbox.Server {
	logging, _ := backends.FormerPrimaries(v, server)
	return slices.DeleteFunc(logging, func(from mbox.Server) bool { return replication.Last(v, from, server).Relayed })
}

// link is a direction of replication.
type link struct{ from, to mbox.Server }

func (l link) refusal() error {
	err := outcome.Refuse("%s has been the replica of %s, or has had a copy of one of its users. So %s", l.to, l.from, replicationAdvice(l.from, l.to))
	return needsFlag{err, flagSyncLogCleared}
}

// formerLinks returns the replication that can harm the moves: that of checkPair, and that to a target from a server which the
// same user has left.
func formerLinks(v *fsm.View, moves []Request) (links []link) {
	primaries, targets := map[mbox.Server][]mbox.Server{}, map[mbox.Name]mbox.Server{}
	add := func(from, to mbox.Server) {
		if _, known := primaries[to]; !known {
			primaries[to] = directPrimaries(v, to)
		}
		if slices.Contains(primaries[to], from) && !slices.Contains(links, link{from, to}) {
			links = append(links, link{from, to})
		}
	}
	for _, r := range moves {
		add(r.From, r.To)
		if add(r.To, r.From); len(primaries[r.To]) > 0 {
			targets[r.Name] = r.To
		}
	}
	if len(targets) > 0 {
		eachMove(v, func(it fsm.JobItem) {
			// A backend that is now the target's own replica has finished its log in the switchover.
			if m, _ := it.Move(); targets[m.Name] != "" && succeeded(it) && v.Active(v.CurrentName(m.From)) != targets[m.Name] {
				add(v.CurrentName(m.From), targets[m.Name])
			}
		})
	}
	return links
}

// checkLinks refuses moves that former replication can harm, unless the operator has ruled that out.
func checkLinks(v *fsm.View, o Options, moves []Request) error {
	if links := formerLinks(v, moves); len(links) > 0 && !o.SyncLogCleared {
		return links[0].refusal()
	}
	return nil
}

// clearLinks records the operator's word, so that later plans need not repeat it.
func (s *Service) clearLinks(ctx context.Context, v *fsm.View, moves ...Request) error {
	for _, l := range formerLinks(v, moves) {
		s.host.Log.Warn("an operator confirms that a backend no longer replicates", "backend", l.from, "to", l.to)
		if err := s.admin.ClearReplication(ctx, l.from, l.to); err != nil {
			return err
		}
	}
	return nil
}
