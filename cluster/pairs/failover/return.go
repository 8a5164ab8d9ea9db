package failover

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/replication"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// The steps of a return.
const (
	stepWaiting    = "waiting"
	stepRecovering = "recovering"
)

// Recovery counts what a return has done. A user counts as one, and so does a shared mailbox.
type Recovery struct {
	Users     int `json:"users"`
	Checked   int `json:"checked"`
	Messages  int `json:"messages"`         // appended to mailboxes that the replica had
	Mailboxes int `json:"mailboxes"`        // that the replica lacked, and that were copied whole
	Copied    int `json:"copied,omitempty"` // messages sent to the old backend to make it the replica
	Resent    int `json:"resent,omitempty"` // messages not appended, because the MTA has delivered them again
	// Left are the users with data that is still only on the old backend. The worker's log names all of them.
	Left      int    `json:"left"`
	FirstLeft string `json:"first_left,omitempty"` // with the reason
	// Lost are those of Left who are missing on another backend, and whom Request.RestoreMissing may restore.
	Lost int `json:"lost,omitempty"`
	// Emptied says that the return has stopped at a copy that needs Request.SpoolLost.
	Emptied bool `json:"emptied,omitempty"`
}

// checkpoint is a return's ItemReport.Data.
type checkpoint struct {
	Recovery
	After string `json:"after,omitempty"` // the sortKey of the last user that was checked
}

// sortKey orders users. It is a hash because a name can be too long to store.
func sortKey(root mbox.Name) string {
	sum := sha256.Sum256([]byte(root))
	return fmt.Sprintf("%x", sum[:16])
}

func (s *Service) planReturn(ctx context.Context, req Request) (Report, error) {
	v, b, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	r := Report{Status: statusOf(v, b.Name, nil)}
	if err := checkReturn(v, b.Name, req); err != nil {
		return r, err
	}

	pair := v.Pair(b.Name)
	if neverSwitched(v, pair) {
		r.Plan = fmt.Sprintf("No mailbox has switched to %s. The fence is lifted, and %s serves its users again.", pair.Partner, b.Name)
	} else {
		if !replication.Last(v, b.Name, pair.Partner).Relayed { // a pair that uses the relay needs those settings after a rejoin
			r.Plan = fmt.Sprintf("If %s replicates directly and not through the cluster, end that first, or it overwrites newer changes on %s: %s.\n",
				b.Name, pair.Partner, cyrussync.StopReplication)
		}
		r.Plan += fmt.Sprintf("%s must run for the return, but serves no user. Each message that only it has is appended where the user is now.", b.Name)
		if r.Missing > 0 {
			r.Plan += fmt.Sprintf("\nThe %s that the replica lacked will be copied: %s", admin.Count(r.Missing, "mailbox"), admin.Examples(r.MissingNames, r.Missing))
		}
		if req.RestoreMissing {
			r.Plan += fmt.Sprintf("\nMailboxes that other backends have lost are copied too, as %s had them at its failover: later mail is absent, "+
				"and deleted mail is back. If their own data can be mounted or restored, do that instead.", b.Name)
		}
		if req.SpoolLost {
			r.Plan += fmt.Sprintf("\nMail that only the lost spool of %s had is given up, and mailboxes that the replica lacked come back empty. "+
				"If that spool can be mounted or restored, do that instead.", b.Name)
		}
		if req.Rejoin {
			r.Plan += fmt.Sprintf("\nThen %s gets the state of %s, and becomes its replica. Its unreplicated flag changes are undone.", b.Name, pair.Partner)
		}
		if req.Rejoin && r.Missing == 0 {
			r.Plan += "\nIf that server is lost or reinstalled, run this instead: " + admin.Sentence(stepsIfLost(v, b.Name)) + "."
		}
		if req.Discard {
			r.Plan += fmt.Sprintf("\nThen the recovered users are deleted from %s permanently. Once it is empty, it becomes a drained backend.", b.Name)
		}
		if why := s.stalledReturn(ctx, pair.Partner); why != "" {
			r.Plan += "\nWARNING: " + why + "."
		}
	}
	if !req.Apply {
		r.Kept = s.lastKept(ctx, v, b.Name)
		return r, nil
	}
	r.Status, err = s.submit(ctx, kindReturn, params{Backend: b.Name, Discard: req.Discard, Rejoin: req.Rejoin, Restore: req.RestoreMissing, SpoolLost: req.SpoolLost}, req.By)
	r.Applied = err == nil
	return r, err
}

// recovery is one attempt at a return.
type recovery struct {
	*Service
	params
	checkpoint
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

var errNoRejoin = errors.New("the backend cannot become its successor's replica")

var errOpenMoves = errors.New("its mail is recovered, but it stays fenced")

// movesDelay is longer than retryDelay, because moves can take hours, and each attempt lists both servers.
const movesDelay = 30 * time.Second

// recover is the job.
func (s *Service) recover(ctx context.Context, t *jobs.Task, p params) error {
	r := &recovery{Service: s, params: p, task: t, site: s.admin.Site()}
	if t.Item.Data != "" {
		if err := json.Unmarshal([]byte(t.Item.Data), &r.checkpoint); err != nil {
			return jobs.Permanent(err)
		}
	}
	switch err := r.run(ctx); {
	case errors.Is(err, cyrussync.ErrReplicating), errors.Is(err, cyrussync.ErrSameServer), errors.Is(err, errNoRejoin),
		errors.Is(err, errNoSpool), errors.Is(err, errNoFiles):
		return jobs.Permanent(err)
	case errors.Is(err, errEmptied):
		r.Emptied = true
		return cmp.Or(r.save(stepRecovering), jobs.Permanent(err))
	case errors.Is(err, errUnfinished):
		return jobs.Permanent(fmt.Errorf("%w: repeat murderctl backend fail-over %s", err, p.Backend))
	case errors.Is(err, errOpenMoves):
		return jobs.Postpone(movesDelay, err)
	case err != nil:
		return jobs.Postpone(retryDelay, err)
	}
	return nil
}

func (r *recovery) save(step string) error {
	r.Messages, r.Mailboxes = r.Messages+int(r.messages.Swap(0)), r.Mailboxes+int(r.mailboxes.Swap(0))
	r.Copied += int(r.copied.Swap(0))
	r.Resent += int(r.resent.Swap(0))
	data, err := json.Marshal(r.checkpoint)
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
	case neverSwitched(v, pair):
		return r.liftFence(ctx, r.Backend)
	case pair.State == fsm.PairFailingOver:
		return errUnfinished
	case pair.State == fsm.PairFailedOver:
		if err := r.markReturned(ctx, r.Backend); err != nil {
			return err
		}
	}
	listed, err := r.list(ctx, r.Backend)
	if err != nil {
		return cmp.Or(r.save(stepWaiting), fmt.Errorf("waiting for %s to start: %w", r.Backend, err))
	}
	if r.Automatic {
		if why := r.stalledReturn(ctx, pair.Partner); why != "" {
			return cmp.Or(r.save(stepWaiting), fmt.Errorf("%s; then murderctl backend return %s --rejoin skips this wait", why, r.Backend))
		}
	}
	if err := r.loadJournal(ctx); err != nil {
		return cmp.Or(r.save(stepRecovering), err)
	}
	if r.Restore {
		if listed, err = r.reclaim(ctx, listed); err != nil {
			return cmp.Or(r.save(stepRecovering), err)
		}
	}
	r.naming, r.namespace = listed.Naming, r.admin.Namespace()
	roots := r.roots(listed)
	r.lost = r.findLost(listed)
	if err := r.survey(ctx); err != nil {
		return cmp.Or(r.save(stepRecovering), err)
	}
	if r.Rejoin {
		if roots, err = r.prepareRejoin(ctx); err != nil {
			return cmp.Or(r.save(stepRecovering), err)
		}
	}
	r.unsettled = r.findUnsettled(ctx, pair.Partner)
	if err := r.users(ctx, roots); err != nil {
		return cmp.Or(r.save(stepRecovering), err)
	}
	if r.blocked > 0 && r.blocked == r.Left && !r.secondPass {
		r.secondPass, r.probes = true, nil
		r.After, r.Checked, r.Left, r.FirstLeft, r.blocked = "", 0, 0, "", 0
		return r.run(ctx)
	}
	if r.Discard && r.Left == 0 {
		err = r.checkEmpty(ctx)
	}
	if err := cmp.Or(r.save(stepRecovering), err); err != nil {
		return err
	}
	r.host.Log.Info("returned backend checked", "backend", r.Backend, "messages", r.Messages, "mailboxes", r.Mailboxes, "resent", r.Resent, "left", r.Left)
	if records, _ := r.host.State().Count(r.Backend); !r.Discard && !r.Rejoin || r.Left+records > 0 {
		return nil
	}

	if err := checkUnfence(r.host.State(), r.Backend, r.Rejoin); err != nil { // an automatic return has had no plan
		return fmt.Errorf("%w: %w", errOpenMoves, err)
	}
	if r.Rejoin {
		return r.finishRejoin(ctx)
	}
	r.supersedeCounter(ctx)
	return r.markEmptied(ctx, r.Backend)
}
