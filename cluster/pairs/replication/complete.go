package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/pairs/diff"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// At most copyBatch mailboxes with copyMessages, or a single one, are copied between two barriers. Deliveries wait behind them.
	copyBatch, copyMessages = 10, 500
	// largeCopy is how many missing messages can delay deliveries by seconds.
	largeCopy = 2000
)

// completion is one run of Complete.
type completion struct {
	*Monitor
	reader
	backend, replica mbox.Server
	comparison       diff.Comparison
	beforeLargeCopy  func() error
	quotaRoots       map[mbox.Name]bool // of the mailboxes on either server
	sweep            *sharedSweep
	lastRead         time.Time // when the last read of the backend began
	// The mailboxes that could not be copied: those whose user's inbox is elsewhere, those that the backend cannot open,
	// and the others.
	orphans, unreadable, left []mbox.Name
}

func (i *Inspector) newCompletion(barrier func(context.Context) error, beforeLargeCopy func() error) *completion {
	c := &completion{Monitor: i.monitor, reader: i.monitor.newReader(), backend: i.backend, replica: i.replica,
		beforeLargeCopy: beforeLargeCopy, quotaRoots: map[mbox.Name]bool{}, sweep: &sharedSweep{time.Now(), map[mbox.Name]bool{}}}
	c.comparison = diff.Comparison{Test: diff.HasChanges, Read: c.readBoth, Wait: barrier}
	return c
}

func (c *completion) blocked() []mbox.Name { return slices.Concat(c.orphans, c.unreadable, c.left) }

// Complete returns nil when the replica has all that the backend had stored before the call, whether or not that was in the
// sync log. It compares all mailboxes, and has Cyrus replicate those that are behind. barrier waits for the sync log. An error
// of beforeLargeCopy ends the run.
func (i *Inspector) Complete(ctx context.Context, barrier func(context.Context) error, beforeLargeCopy func() error) error {
	if err := i.reconnect(ctx); err != nil {
		return err
	}
	c := i.newCompletion(barrier, beforeLargeCopy)
	defer c.close()
	began, markersSince := c.host.Now(), i.lostMarkers(ctx)

	// While one of these remains, the comparison of all others is of no use.
	if err := c.complete(ctx, i.blocked); err != nil {
		return err
	}
	if len(c.blocked()) == 0 {
		for names := range c.sweepAll(c.backend) {
			if c.sweep.overflows() {
				c.hurrySweep(c.backend) // for awaitMeasurement
			}
			if err := c.complete(ctx, names); err != nil {
				return err
			}
		}
		c.shareSweep(c.backend, c.sweep)
	}

	blocked := c.blocked()
	i.blocked = blocked[:min(len(blocked), perRound)]
	switch {
	case len(c.orphans) > 0:
		return fmt.Errorf("Cyrus replicates no folder whose user has the inbox on another server: %s; "+
			"see docs/guides/replicas.md#if-a-folder-is-not-with-its-inbox", supervisor.NamesOf(c.orphans).First)
	case len(c.unreadable) > 0:
		return fmt.Errorf("it cannot open %s, so its replica may lack that mail; "+
			"see docs/guides/replicas.md#if-the-replica-is-running", c.unreadable[0])
	case len(c.left) > 0:
		return fmt.Errorf("these mailboxes cannot be copied to its replica: %s; it may have others with their names or unique IDs: "+
			"see docs/runbooks/failover.md#if-a-name-was-reused", supervisor.NamesOf(c.left).First)
	}
	c.recordCompleted(c.backend, c.lastRead)

	if err := c.copySettings(ctx, !i.hasReaders.Load()); err != nil {
		return err
	}
	i.hasReaders.Store(true)
	if err := i.awaitFiles(ctx, began); err != nil {
		return err
	}
	if err := barrier(ctx); err != nil { // for repaired messages; and a mailbox that was renamed meanwhile comes with its rename
		return err
	}
	return i.awaitMeasurement(ctx, markersSince)
}

// lostMarkers returns the present time if the replica has lost its restore counter, and otherwise zero. CheckCounter would
// report that until new markers have arrived.
func (i *Inspector) lostMarkers(ctx context.Context) time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	if i.fault != nil || i.readCounter(ctx) == nil {
		return time.Time{}
	}
	return i.monitor.host.Now()
}

func (c *completion) complete(ctx context.Context, names []mbox.Name) error {
	behind, err := c.comparison.Run(ctx, names)
	if err != nil {
		return err
	}

	copyable, err := c.copyable(ctx, behind)
	if err != nil {
		return err
	}
	batches, messages := copyBatches(behind, copyable)
	if messages > largeCopy {
		if err := c.beforeLargeCopy(); err != nil {
			return err
		}
	}
	for _, batch := range batches {
		if err := c.copy(ctx, behind, batch); err != nil {
			return err
		}
	}
	return nil
}

// copyBatches divides mailboxes in their order, and estimates from the UIDs how many messages the replica lacks.
func copyBatches(behind diff.Differences, names []mbox.Name) (batches [][]mbox.Name, total int64) {
	var inBatch int64
	for _, name := range names {
		missing := max(0, int64(behind[name].Backend.LastUID)-int64(behind[name].Replica.LastUID))
		if n := len(batches); n == 0 || len(batches[n-1]) == copyBatch || inBatch+missing > copyMessages {
			batches, inBatch = append(batches, nil), 0
		}
		batches[len(batches)-1] = append(batches[len(batches)-1], name)
		inBatch, total = inBatch+missing, total+missing
	}
	return batches, total
}

// readBoth also looks into the mailboxes that the backend omits, which a comparison skips.
func (c *completion) readBoth(ctx context.Context, names []mbox.Name) (atBackend, atReplica diff.Positions, err error) {
	c.lastRead = time.Now()
	if atBackend, err = c.positions(ctx, c.backend, names); err != nil {
		return nil, nil, &serverError{c.backend, err}
	}
	if atReplica, err = c.positions(ctx, c.replica, names); err != nil {
		return nil, nil, &serverError{c.replica, err}
	}
	c.sweep.add(names, atBackend, atReplica)
	for _, name := range names {
		c.quotaRoots[atBackend[name].QuotaRoot], c.quotaRoots[atReplica[name].QuotaRoot] = true, true
	}

	if err := c.checkOmitted(ctx, c.backend, c.omitted(c.backend, names, atBackend), atReplica, nil); err != nil {
		return nil, nil, err
	}
	if err := c.noteUnreadable(ctx, c.omitted(c.backend, names, atBackend)); err != nil {
		return nil, nil, &serverError{c.backend, err}
	}
	return atBackend, atReplica, nil
}

// copyable returns the mailboxes that Cyrus can copy, parents first, and notes the others. Its attempt at one of those could
// delete the replica's mailbox of that name, or stop all replication (see diff.Position.Precedes and strayCopies).
func (c *completion) copyable(ctx context.Context, behind diff.Differences) (names []mbox.Name, _ error) {
	v := c.host.State()
	deleted, err := c.deletedOnReplica(ctx, behind)
	if err != nil {
		return nil, err
	}

	for name, s := range behind {
		root, _ := v.Get(fsm.MoveRoot(name))
		absent := s.Replica.Identity == ""
		namesake := !absent && s.Replica.Identity != s.Want.Identity
		switch {
		case absent && root.Location.Server() != c.backend:
			c.orphans = append(c.orphans, name)
		case namesake && s.Replica.LastUID > 0, deleted[s.Want.UniqueID]:
			c.left = append(c.left, name)
		case !namesake && s.Replica.LastUID > s.Backend.LastUID: // that is the backend's loss, and copying could spread it
			c.left = append(c.left, name)
		default:
			names = append(names, name)
		}
	}
	slices.SortFunc(names, mbox.OrderDB.Compare)
	return names, nil
}

// deletedOnReplica returns the unique IDs of those absent mailboxes that the replica has as deleted ones.
func (c *completion) deletedOnReplica(ctx context.Context, behind diff.Differences) (map[string]bool, error) {
	var ids []string
	for _, s := range behind {
		if s.Replica.Identity != s.Want.Identity {
			ids = append(ids, s.Want.UniqueID)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	folders, err := c.clients[c.replica].FoldersByID(ctx, ids)
	deleted := map[string]bool{}
	for _, f := range folders {
		deleted[f.UniqueID] = c.host.State().InDeletedTree(f.Name)
	}
	return deleted, err
}

func (c *completion) copy(ctx context.Context, behind diff.Differences, names []mbox.Name) error {
	c.host.Log.Info("copying mailboxes that the replica lacks", "backend", c.backend, "first", names[0], "count", len(names))
	if w := c.watchers.Of(c.backend); w != nil {
		w.files.copied.Store(c.host.Now().Unix())
	}
	if err := c.clients[c.backend].Touch(ctx, names); err != nil {
		return &serverError{c.backend, err}
	}
	left, err := c.comparison.Recheck(ctx, names, behind)
	c.left = append(c.left, left.Names()...)
	return err
}

// copySettings adds what is stored outside mailboxes. See diff.Scopes for everyone.
func (c *completion) copySettings(ctx context.Context, everyone bool) error {
	backend, replica := c.clients[c.backend], c.clients[c.replica]
	for _, scopes := range diff.Scopes(c.host.State(), backend.Namespace(), c.backend, c.quotaRoots, everyone) {
		if err := cyrusadmin.CopySettings(ctx, backend, replica, scopes); err != nil {
			return fmt.Errorf("copying quotas, subscriptions and seen state: %w", err)
		}
	}
	return nil
}
