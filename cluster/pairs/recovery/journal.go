package recovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/cluster/consensus/lead"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	// A note that takes slowNote has probably waited for a dead MUPDATE address, and so have the server's users.
	slowNote = 2 * time.Second
	// transferPause follows a transfer that has left entries in the journal.
	transferPause = 10 * time.Minute
	// rejoinPatience is how long after a failover the journal is left to a waiting return. Notes would slow down its rejoin.
	rejoinPatience = time.Hour
)

const errOutOfService refusal = "its backend is out of service"

var errJournalInUse = errors.New("a job uses the journal")

// blocksReturn reports whether a root whose entry has stayed in the journal for this reason must wait. Without its positions, a
// return would bring back deleted mail. A root that no server in service has needs none.
func blocksReturn(reason error) bool {
	return reason != nil && !errors.Is(reason, cyrusadmin.ErrNoMailbox) && !errors.Is(reason, errOutOfService)
}

// transferJournals is the leader's task that empties the journals of finished failovers, when that delays no user.
func (s *Service) transferJournals(ctx context.Context, _ *lead.Term) {
	type attempt struct {
		job  uint32
		done bool
		at   time.Time
	}
	attempts := map[cyrussync.Failover]attempt{}

	for sleep.For(ctx, pairjob.RetryDelay) {
		v := s.host.State()
		for b := range v.RegisteredBackends {
			pair := v.Pair(b.Name)
			soon := pairjob.IsRunning(v, b.Name) && s.host.Now().Sub(time.Unix(b.FencedAt, 0)) < rejoinPatience
			if !pair.Replaced() || jobUsesJournal(v, b.Name) || soon {
				continue
			}
			fo, job := pairjob.FailoverOf(v, b.Name), lastFailoverJob(v) // a repeated failover adds entries
			last := attempts[fo]
			if last.job == job && (last.done || time.Since(last.at) < transferPause) || s.cfg.Stalled(ctx, pair.Partner) != "" {
				continue
			}

			t := s.newTransfer(b.Name)
			t.background = true
			left, err := t.run(ctx)
			if errors.Is(err, errJournalInUse) {
				continue
			}
			attempts[fo] = attempt{job, err == nil && len(left) == 0, time.Now()}
			if err != nil && ctx.Err() == nil {
				s.host.Log.Warn("cannot store the failover's positions with the mailboxes; retrying later", "backend", b.Name, "err", err)
			}
		}
	}
}

func jobUsesJournal(v *fsm.View, backend mbox.Server) bool {
	it, open := v.OpenJobItem(pairjob.ItemName(backend))
	return open && it.Step != pairjob.StepWaiting
}

func lastFailoverJob(v *fsm.View) (id uint32) {
	for j := range v.Jobs {
		if j.Kind == pairjob.KindFailover {
			id = max(id, j.ID)
		}
	}
	return id
}

// transfer is one pass over a journal.
type transfer struct {
	*Service
	failover cyrussync.Failover
	keeper   mbox.Server // of the journal
	clients  map[mbox.Server]*cyrusadmin.Client
	slow     bool
	past     past

	background bool // it stops if it is slow, or a job begins
	postpone   bool // it leaves the entries of findInPlace
	postponed  map[mbox.Name]cyrussync.JournalEntry
}

func journalKeeper(v *fsm.View, backend mbox.Server) mbox.Server {
	return v.Active(lastSuccessor(v, backend))
}

func (s *Service) newTransfer(backend mbox.Server) *transfer {
	v := s.host.State()
	return &transfer{Service: s, failover: pairjob.FailoverOf(v, backend), keeper: journalKeeper(v, backend), clients: map[mbox.Server]*cyrusadmin.Client{},
		past: sinceFailover(v, backend)}
}

// run moves a failover's journal into the notes of the roots. It returns why entries have stayed.
func (t *transfer) run(ctx context.Context) (left map[mbox.Name]error, err error) {
	stored, _ := t.transferring.LoadOrStore(t.keeper, new(sync.Mutex))
	mu := stored.(*sync.Mutex)
	mu.Lock()
	defer mu.Unlock()

	left = map[mbox.Name]error{}
	if t.isGone(t.host.State(), t.keeper) {
		return left, nil
	}
	defer t.close()

	c, err := t.client(ctx, t.keeper)
	if err != nil {
		return nil, err
	}
	journal, err := t.failover.ReadJournal(ctx, c)
	if err == nil && t.postpone {
		t.postponed, err = t.findInPlace(ctx, journal)
	}
	if err != nil {
		return nil, err
	}

	for _, e := range journal {
		if t.background && jobUsesJournal(t.host.State(), t.failover.Backend) {
			return nil, errJournalInUse
		}
		if later, ok := t.postponed[e.Root]; ok && later.UniqueID == e.UniqueID {
			continue
		}

		switch err := t.move(ctx, e); {
		case err != nil && !isRefusal(err):
			return nil, err
		case t.slow && t.background:
			return nil, errors.New("a change took seconds: check that each address of the backend's mupdate_server responds")
		case err != nil:
			left[e.Root] = err
		}
	}
	return left, nil
}

// move transfers one entry, and removes it from the journal.
func (t *transfer) move(ctx context.Context, e cyrussync.JournalEntry) error {
	keeper, err := t.client(ctx, t.keeper)
	if err != nil {
		return err
	}
	if err := t.entry(ctx, e); err != nil {
		return err
	}
	return cyrussync.RemoveEntries(ctx, keeper, e)
}

// entry returns nil when the journal no longer needs an entry.
func (t *transfer) entry(ctx context.Context, e cyrussync.JournalEntry) error {
	c, root, err := t.locate(ctx, e)
	if err != nil || root == "" {
		return err
	}
	if beingMoved(t.host.State(), root) {
		return errMoving
	}

	began := time.Now()
	err = t.failover.Transfer(ctx, c, root, e)
	t.slow = time.Since(began) > slowNote
	return err
}

// locate finds a root that may have been moved, renamed or deleted since the failover. It returns no name for one that is purged.
func (t *transfer) locate(ctx context.Context, e cyrussync.JournalEntry) (*cyrusadmin.Client, mbox.Name, error) {
	v := t.host.State()
	record, mapped := v.Get(t.presentName(e.Root))
	if home := record.Location.Server(); mapped && !v.Standby(home) {
		c, err := t.client(ctx, home)
		if err != nil {
			return nil, "", err
		}
		f, err := c.Folder(ctx, record.Name)
		if err != nil || f.UniqueID == e.UniqueID {
			return c, record.Name, err
		}
	}

	c := t.clients[t.keeper]
	found, err := c.FoldersByID(ctx, []string{e.UniqueID})
	switch {
	case err != nil:
		return nil, "", err
	case len(found) > 0:
		return c, found[0].Name, nil
	case mapped && v.Standby(record.Location.Server()):
		return nil, "", errOutOfService
	}
	return nil, "", nil
}

// presentName follows a root through its renames since the failover.
func (t *transfer) presentName(root mbox.Name) mbox.Name {
	if former := t.past.Former[root]; len(former) > 0 && former[0].Name != "" && !t.past.v.InDeletedTree(former[0].Name) {
		return former[0].Name
	}
	return root
}

func (t *transfer) client(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	if c := t.clients[server]; c != nil {
		return c, nil
	}
	c, err := t.admin.Dial(ctx, server)
	if err != nil {
		return nil, fmt.Errorf("waiting for %s: %w", server, err)
	}
	t.clients[server] = c
	return c, nil
}

func (t *transfer) close() {
	for _, c := range t.clients {
		c.Close()
	}
}
