package reconcile

import (
	"context"
	"slices"
	"strings"
	"time"

	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// askBatch is how many answers are held in memory while the backend is compared.
const askBatch = 10_000

// settle is the time between two queries about a difference, in which a change under way reaches the map.
const settle = time.Second

// task is a worker's assignment: a round, or a look if it has names.
type task struct {
	Server mbox.Server `json:"server"`
	Names  []mbox.Name `json:"names,omitempty"`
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
	if c.naming, err = c.client.Naming(ctx); err != nil {
		return err
	}
	begun, items := time.Now(), c.namedItems()
	if c.Names == nil {
		if items, err = c.allItems(ctx); err != nil {
			return err
		}
	}
	items, err = c.ask(ctx, items, func(it *item, _ cyrusadmin.Answer) bool { return it.differs() })
	if c.report.Seconds = time.Since(begun).Seconds(); err != nil || len(items) == 0 {
		return err
	}
	if !sleep(ctx, settle) {
		return ctx.Err()
	}
	if items, err = c.ask(ctx, items, func(it *item, first cyrusadmin.Answer) bool { return it.answer == first }); err != nil {
		return err
	}
	return c.repair(ctx, items)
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

// allItems pairs the backend's list with its records.
func (c *comparison) allItems(ctx context.Context) ([]item, error) {
	listed, err := c.client.List(ctx, c.naming)
	if err != nil {
		return nil, err
	}
	for _, presence := range listed {
		if presence == cyrusadmin.Present {
			c.report.Mailboxes++
		}
	}
	items := make([]item, 0, len(listed))
	c.before.AscendAt(string(c.Server), func(e mbox.Entry) bool {
		if e.Location.Server() != c.Server {
			return true
		}
		it := item{ext: c.naming.External(e.Name), record: e}
		it.listed = max(listed[it.ext], cyrusadmin.Absent)
		delete(listed, it.ext)
		if e.State == mbox.Active && !c.shadowed(e.Name, it.ext) {
			items = append(items, it)
		}
		return true
	})
	for ext, presence := range listed {
		items = append(items, item{ext: ext, candidates: c.naming.Internal(ext), listed: presence})
	}
	return items, nil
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

// ask queries the backend about each item, and returns those that keep accepts. keep also gets the previous answer.
func (c *comparison) ask(ctx context.Context, items []item, keep func(*item, cyrusadmin.Answer) bool) ([]item, error) {
	var kept []item
	for batch := range slices.Chunk(items, askBatch) {
		names := make([]mbox.Extern, len(batch))
		for i := range batch {
			names[i] = batch[i].ext
		}
		answers, err := c.client.ACLs(ctx, names)
		if err != nil {
			return nil, err
		}
		for i, it := range batch {
			previous := it.answer
			it.answer = answers[i]
			// The answer is about another name. Describe has the ACL of a mailbox that is added.
			if it.record.State == mbox.Absent && len(it.candidates) > 1 && it.listed == cyrusadmin.Present && it.answer.Presence == cyrusadmin.Absent {
				it.answer.Presence = cyrusadmin.Present
			}
			if keep(&it, previous) {
				kept = append(kept, it)
			}
		}
	}
	return kept, nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
