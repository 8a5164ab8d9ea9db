// Package recovery runs the return of a backend that has failed over. The backend starts without serving anything, and the mail
// that it never replicated is appended where each user is now (steps.go). It can then be emptied (discard.go), or become its
// successor's replica (rejoin.go). The failover's journal (journal.go) says what the replica had.
package recovery

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// Config connects the service to its process.
type Config struct {
	Backends *backends.Registry
	Jobs     *jobs.Runner
	Relay    *relay.Service
	Sync     *syncrep.Service
	// Stalled returns why changes to a server's mailboxes would block its users now, or "".
	Stalled func(context.Context, mbox.Server) string
}

// Service is one node's part in returns.
type Service struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin
	kept  keptLists

	// transferring has a *sync.Mutex for each server with journals. A late transfer would lower the positions that a return has advanced.
	transferring sync.Map
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin = h, cfg, cfg.Backends.Admin(backends.ReachFenced)
	h.Register(service.Service{Name: "failover-journal", Lead: s.transferJournals, Calls: []service.Call{
		callKept.Handle(s.kept.serve),
	}})
	pairjob.Handle(h, cfg.Jobs, pairjob.KindReturn, s.recover)
}

// isGone reports whether a successor serves no user any more, because it has failed over too or has been removed.
func (s *Service) isGone(v *fsm.View, server mbox.Server) bool {
	return v.Fenced(server) || !slices.Contains(s.admin.Named(), server)
}

// sortKey orders users. It is a hash because a name can be too long to store.
func sortKey(root mbox.Name) string {
	sum := sha256.Sum256([]byte(root))
	return fmt.Sprintf("%x", sum[:16])
}

// recovery is one attempt at a return.
type recovery struct {
	*Service
	pairjob.Params
	pairjob.Checkpoint
	task    *jobs.Task
	site    cyrussync.Site
	missing map[mbox.Name][]mbox.Entry // the records that are still on the old backend, by user
	listed  map[mbox.Name][]mbox.Name  // the old backend's mailboxes by user, the inbox first
	served  map[mbox.Name][]mbox.Name  // for a rejoin, the successor's mailboxes by user
	lost    map[mbox.Name]error        // see findLost
	unnoted map[mbox.Name]error        // see transfer.run
	probes  []mbox.Name                // test mailboxes that the failure has left on the old backend
	// unsettled is the result of findUnsettled.
	unsettled int64
	// These spell the names in the steps of a Kept.
	naming    cyrusadmin.Naming
	namespace mbox.Namespace
	// postponed are the entries that a rejoin has left in the journal.
	postponed map[mbox.Name]cyrussync.JournalEntry
	// failover identifies the notes that say what the replica had. setAside are its doubtful mailboxes, by unique ID.
	failover cyrussync.Failover
	setAside map[string]cyrusadmin.Folder
	// absent reports whether a backend is known to have had nothing of a user when the recovery began.
	absent func(root mbox.Name, at mbox.Server) bool
	// blocked are those of Left who only wait for another mailbox to go. If all are, a secondPass follows.
	blocked     int
	secondPass  bool
	unreachable sync.Map // the backends that presentName has given up on
	// mirroring keeps a deletion apart from the copying of the same unique IDs, which name the directories from Cyrus 3.6 on.
	mirroring sync.RWMutex
	// What the workers have recovered since the last save.
	messages, mailboxes, copied, resent atomic.Int64
}

// errUnfinished is for a failover that began to switch between the plan of a return and its start.
var errUnfinished = errors.New("the failover is unfinished")

var errOpenMoves = errors.New("its mail is recovered, but it stays fenced")

// movesDelay is longer than pairjob.RetryDelay, because moves can take hours, and each attempt lists both servers.
const movesDelay = 30 * time.Second

// recover is the job.
func (s *Service) recover(ctx context.Context, t *jobs.Task, p pairjob.Params) error {
	r := &recovery{Service: s, Params: p, task: t, site: s.admin.Site()}
	r.site.Probe.Held = r.isHeld
	if t.Item.Data != "" {
		if err := json.Unmarshal([]byte(t.Item.Data), &r.Checkpoint); err != nil {
			return jobs.Permanent(err)
		}
	}
	switch err := r.run(ctx); {
	case errors.Is(err, cyrussync.ErrReplicating), errors.Is(err, cyrussync.ErrSameServer), errors.Is(err, decide.ErrNoRejoin),
		errors.Is(err, errNoSpool), errors.Is(err, errNoFiles):
		return jobs.Permanent(err)
	case errors.Is(err, errEmptied):
		r.Emptied = true
		return cmp.Or(r.save(pairjob.StepRecovering), jobs.Permanent(err))
	case errors.Is(err, errUnfinished):
		return jobs.Permanent(fmt.Errorf("%w: repeat murderctl backend fail-over %s", err, p.Backend))
	case errors.Is(err, errOpenMoves):
		return jobs.Postpone(movesDelay, err)
	case err != nil:
		return jobs.Postpone(pairjob.RetryDelay, err)
	}
	return nil
}

func (r *recovery) save(step string) error {
	r.Messages, r.Mailboxes = r.Messages+int(r.messages.Swap(0)), r.Mailboxes+int(r.mailboxes.Swap(0))
	r.Copied += int(r.copied.Swap(0))
	r.Resent += int(r.resent.Swap(0))
	data, err := json.Marshal(r.Checkpoint)
	if err == nil {
		err = r.task.Step(step, string(data))
	}
	return cmp.Or(err, r.task.Continue())
}

func (r *recovery) run(ctx context.Context) error {
	v := r.host.State()
	pair := v.Pair(r.Backend)
	switch {
	case !pair.Fenced(): // by an earlier attempt
		return nil
	case decide.NeverSwitched(v, pair):
		return pairjob.LiftFence(ctx, r.host, r.Backend, r.cfg.Sync.Forget)
	case pair.State == fsm.PairFailingOver:
		return errUnfinished
	case pair.State == fsm.PairFailedOver:
		if err := pairjob.MarkReturned(ctx, r.host, r.Backend); err != nil {
			return err
		}
	}
	listed, naming, err := pairjob.List(ctx, r.host, r.admin, r.Backend)
	if err != nil {
		return cmp.Or(r.save(pairjob.StepWaiting), fmt.Errorf("waiting for %s to start: %w", r.Backend, err))
	}
	if r.Automatic {
		if why := r.cfg.Stalled(ctx, pair.Partner); why != "" {
			return cmp.Or(r.save(pairjob.StepWaiting), fmt.Errorf("%s; then murderctl backend return %s --rejoin skips this wait", why, r.Backend))
		}
	}

	r.naming, r.namespace = naming, r.admin.Namespace()
	if err := r.pass(ctx, listed, pair.Partner); err != nil {
		return cmp.Or(r.save(pairjob.StepRecovering), err)
	}
	if r.blocked > 0 && r.blocked == r.Left && !r.secondPass {
		r.secondPass, r.probes = true, nil
		r.After, r.Checked, r.Left, r.FirstLeft, r.blocked = "", 0, 0, "", 0
		return r.run(ctx)
	}
	if r.Discard && r.Left == 0 {
		err = r.checkEmpty(ctx)
	}
	if err := cmp.Or(r.save(pairjob.StepRecovering), err); err != nil {
		return err
	}
	r.host.Log.Info("returned backend checked", "backend", r.Backend, "messages", r.Messages, "mailboxes", r.Mailboxes, "resent", r.Resent, "left", r.Left)
	if records, _ := r.host.State().Count(r.Backend); !r.Discard && !r.Rejoin || r.Left+records > 0 {
		return nil
	}

	if err := r.admin.RememberPairs(ctx); err != nil {
		return err
	}
	if r.Rejoin {
		return r.finishRejoin(ctx)
	}
	if err := backends.CheckNoMoves(r.host.State(), r.Backend); err != nil { // some may have begun since the plan
		return fmt.Errorf("%w: %w", errOpenMoves, err)
	}
	r.supersedeCounter(ctx)
	return pairjob.MarkEmptied(ctx, r.host, r.Backend)
}

// pass recovers the users that follow the checkpoint. listed are the old backend's mailboxes.
func (r *recovery) pass(ctx context.Context, listed []mbox.Name, successor mbox.Server) (err error) {
	if err := r.loadJournal(ctx); err != nil {
		return err
	}
	if r.Restore {
		if listed, err = r.reclaim(ctx, listed); err != nil {
			return err
		}
	}

	roots := r.roots(listed)
	r.lost = r.findLost(listed)
	if err := r.survey(ctx); err != nil {
		return err
	}
	if r.Rejoin {
		if roots, err = r.prepareRejoin(ctx); err != nil {
			return err
		}
	}
	r.unsettled = r.findUnsettled(ctx, successor)
	return r.users(ctx, roots)
}

// replacement returns the server that took the old backend's place. It may have failed over since: see lastSuccessor.
func (r *recovery) replacement() mbox.Server { return r.host.State().Pair(r.Backend).Replacement() }

// wasRelayed reports whether the old backend has replicated through the relay until its failover.
func (r *recovery) wasRelayed() bool {
	return replication.Last(r.host.State(), r.Backend, r.replacement()).Relayed
}

// isHeld reports whether it still does, because its sync_client waits there.
func (r *recovery) isHeld(ctx context.Context, server mbox.Server) bool {
	held := func(o relay.Observation) bool { return o.Standby }
	return server == r.Backend && r.wasRelayed() && held(relay.Observe(ctx, r.host, server, held))
}
