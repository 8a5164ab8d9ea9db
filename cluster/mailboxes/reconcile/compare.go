package reconcile

import (
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// askBatch is how many answers are held in memory while the backend is compared.
const askBatch = 10_000

// settle is the time between two queries about a difference, in which a change under way reaches the map.
const settle = time.Second

// task is a worker's assignment: a round, or a look if it has names.
type task struct {
	Server mbox.Server `json:"server"`
	Names  []mbox.Name `json:"names,omitempty"`
	// PendingInboxes limits the task to the reused names that await verification.
	PendingInboxes bool `json:"pending_inboxes,omitempty"`
}

// item is one name that the map or the backend has.
type item struct {
	ext mbox.Extern
	// record is the map's if that names this backend. Otherwise it is absent, and the name is one of candidates.
	record     mbox.Entry
	candidates []mbox.Name
	listed     cyrusadmin.Presence // Unknown in a look
	answer     cyrusadmin.Answer
}

func (it *item) differs() bool {
	switch {
	case it.record.State == mbox.Absent:
		return it.answer.Presence == cyrusadmin.Present
	case it.answer.Presence == cyrusadmin.Absent:
		return it.listed != cyrusadmin.Present // GETACL takes the "@" in a folder's name for a domain
	}
	return it.answer.Presence == cyrusadmin.Present && (it.record.Missing || it.record.ACL != it.answer.ACL)
}

// comparison is a round or a look in progress.
type comparison struct {
	*Service
	task
	client *cyrusadmin.Client
	naming cyrusadmin.Naming
	before *fsm.View // the map before the backend was asked
	report Report
	// partial says that repair does not see all differences at once, and so must remove no record.
	partial bool
}

func (s *Service) work(ctx context.Context, t task) Report {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	c := &comparison{Service: s, task: t, report: Report{Server: t.Server, Worker: s.host.ID}}
	if err := c.run(ctx); err != nil {
		c.report.fail(err)
	}
	return c.report
}

func (c *comparison) run(ctx context.Context) (err error) {
	if c.client, err = c.dial(ctx, c.Server); err != nil {
		return err
	}
	defer c.client.Close()
	if c.before, err = c.currentMap(ctx); err != nil {
		return err
	}
	c.report.Index = c.before.Index()

	if c.PendingInboxes {
		return c.verifyInboxes(ctx, pendingInboxes(c.before, c.Server))
	}

	if c.naming, err = c.client.Naming(ctx); err != nil {
		return err
	}
	begun, all := time.Now(), slices.Values(c.namedItems())
	if c.Names == nil {
		if all, err = c.allItems(ctx); err != nil {
			return err
		}
	}
	records, _ := c.before.Count(c.Server)
	c.partial = c.Names != nil
	var differing []item
	for batch := range batches(all) {
		if differing, err = c.ask(ctx, batch, differing, func(it *item, _ cyrusadmin.Answer) bool { return it.differs() }); err != nil {
			return err
		}
		// A backend that has lost its volume differs in every record, so these are repaired in parts. The brake would remove none
		// of so many anyway. Mailboxes without a record come last and stay together, because a folder follows its inbox.
		if len(differing) >= max(askBatch, brake.Limit(records)+1) && differing[len(differing)-1].record.State != mbox.Absent {
			c.partial = true
			c.report.Seconds += time.Since(begun).Seconds()
			if err := c.confirmAndRepair(ctx, differing); err != nil {
				return err
			}
			begun, differing = time.Now(), differing[:0]
		}
	}
	c.report.Seconds += time.Since(begun).Seconds()
	if err := c.confirmAndRepair(ctx, differing); err != nil || c.Names != nil {
		return err
	}
	return c.verifyInboxes(ctx, reusedInboxes(c.host.State(), c.Server)) // last, because it changes how the session sees #sieve
}

// confirmAndRepair repairs the differences about which the backend gives the same answer twice. It overwrites items.
func (c *comparison) confirmAndRepair(ctx context.Context, items []item) (err error) {
	if len(items) == 0 {
		return nil
	}
	if !sleep.For(ctx, settle) {
		return ctx.Err()
	}
	confirmed := items[:0]
	for batch := range slices.Chunk(items, askBatch) {
		if confirmed, err = c.ask(ctx, batch, confirmed, func(it *item, first cyrusadmin.Answer) bool { return it.answer == first }); err != nil {
			return err
		}
	}
	return c.repair(ctx, confirmed)
}

// currentMap returns the map with everything that has been committed, if this node may reconcile it.
func (s *Service) currentMap(ctx context.Context) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if _, err := s.host.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.host.State(), s.unable()
}

// allItems pairs the backend's list with its records. They are made as they are needed, because each takes 300 bytes.
func (c *comparison) allItems(ctx context.Context) (iter.Seq[item], error) {
	listed, err := c.client.List(ctx, c.naming)
	if err != nil {
		return nil, err
	}
	for _, presence := range listed {
		if presence == cyrusadmin.Present {
			c.report.Mailboxes++
		}
	}
	return func(yield func(item) bool) {
		more := true
		c.before.AscendAt(string(c.Server), func(e mbox.Entry) bool {
			if e.Location.Server() != c.Server {
				return true
			}
			it := item{ext: c.naming.External(e.Name), record: e}
			it.listed = max(listed[it.ext], cyrusadmin.Absent)
			delete(listed, it.ext)
			more = e.State != mbox.Active || c.shadowed(e.Name, it.ext) || yield(it)
			return more
		})
		for ext, presence := range listed {
			if !more || !yield(item{ext: ext, candidates: c.naming.Internal(ext), listed: presence}) {
				return
			}
		}
	}, nil
}

// shadowed reports whether the backend would take a folder with "@" in its name for a mailbox of a virtual domain.
func (c *comparison) shadowed(name mbox.Name, ext mbox.Extern) bool {
	if !strings.Contains(string(name), "@") {
		return false
	}
	other, exists := c.before.Get(c.naming.Internal(ext)[0])
	return exists && other.Name != name
}

// namedItems are those of a look, with the inboxes that the brake needs to know about.
func (c *comparison) namedItems() (items []item) {
	names := slices.Clone(c.Names)
	for _, name := range c.Names {
		if e, ok := c.before.Get(name); ok {
			if root, ok := brake.Root(c.before, e); ok {
				names = append(names, root.Name)
			}
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		switch e, ok := c.before.Get(name); {
		case !ok:
			items = append(items, item{ext: c.naming.External(name), candidates: []mbox.Name{name}})
		case e.State == mbox.Active && e.Location.Server() == c.Server && !c.shadowed(name, c.naming.External(name)):
			items = append(items, item{ext: c.naming.External(name), record: e})
		}
	}
	return items
}

// ask queries the backend about each item, and appends to kept those that keep accepts. keep also gets the previous answer.
func (c *comparison) ask(ctx context.Context, batch, kept []item, keep func(*item, cyrusadmin.Answer) bool) ([]item, error) {
	names := make([]mbox.Extern, len(batch))
	for i := range batch {
		names[i] = batch[i].ext
	}
	answers, err := c.client.ACLs(ctx, names)
	if err != nil {
		return nil, err
	}
	for i := range batch {
		it := &batch[i]
		previous := it.answer
		it.answer = answers[i]
		// The answer is about another name. Describe has the ACL of a mailbox that is added.
		if it.record.State == mbox.Absent && len(it.candidates) > 1 && it.listed == cyrusadmin.Present && it.answer.Presence == cyrusadmin.Absent {
			it.answer.Presence = cyrusadmin.Present
		}
		if keep(it, previous) {
			kept = append(kept, *it)
		}
	}
	return kept, nil
}

// batches yields askBatch items at a time, in a slice that it reuses.
func batches(items iter.Seq[item]) iter.Seq[[]item] {
	return func(yield func([]item) bool) {
		var batch []item
		for it := range items {
			if batch = append(batch, it); len(batch) == askBatch {
				if !yield(batch) {
					return
				}
				batch = batch[:0]
			}
		}
		if len(batch) > 0 {
			yield(batch)
		}
	}
}
