package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/consensus/commit"
	"murder/cluster/migration"
	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// directory is the map as package brake sees it.
type directory struct{ *Service }

func (d directory) View() mbox.View { return d.host.State() }

func (d directory) Write(ctx context.Context, writes []mbox.Write) ([]mbox.Verdict, error) {
	if migration.PhaseOf(d.host.State()).Decides() { // it has begun during the round
		return nil, errMigrating
	}
	return d.host.Write(ctx, writes)
}

func (c *comparison) session(flags mbox.SessionFlags) mbox.Session {
	return mbox.Session{ID: mbox.ReconcileSession + c.host.ID, Identity: "reconciler", Peer: c.host.ID, Servers: []mbox.Server{c.Server}, Flags: flags}
}

// change is a write, and the counter in the report that it belongs to.
type change struct {
	mbox.Write
	count *int
}

// repair acts on the differences that the backend has confirmed.
func (c *comparison) repair(ctx context.Context, items []item) error {
	opened, err := c.describe(ctx, items)
	if err != nil {
		return err
	}
	var lacking, found []mbox.Entry
	var copies []mbox.Entry // that the map does not have on this backend
	var changes []change
	for _, it := range items {
		e := it.record
		_, opens := opened[e.Name]
		switch {
		case e.State == mbox.Absent:
			if mailbox, ok := c.identify(it, opened); ok {
				copies = append(copies, mailbox)
			}
		case cyrussync.IsTemporary(e.Name), c.Names != nil && c.inMove(e.Name):
		case c.inMove(e.Name):
			c.report.Postponed++ // a loss must not wait for the next regular round
		case it.answer.Presence == cyrusadmin.Absent && !opens:
			lacking = append(lacking, e)
		case it.answer.Presence == cyrusadmin.Present && it.answer.ACL != e.ACL:
			e.ACL = it.answer.ACL
			changes = append(changes, change{c.activation(e, e.Index, mbox.Sync), &c.report.Updated})
		case e.Missing:
			found = append(found, e)
		}
	}
	slices.SortFunc(copies, func(a, b mbox.Entry) int { return mbox.OrderDB.Compare(a.Name, b.Name) }) // inboxes first
	holderLacks := c.askHolders(ctx, copies)
	now, err := c.currentMap(ctx)
	if err != nil {
		return err
	}
	if err := c.write(ctx, append(changes, c.place(now, copies, holderLacks)...)); err != nil {
		return err
	}
	released, err := brake.Release(ctx, directory{c.Service}, found, c.session(0))
	if c.report.Found += released; err != nil {
		return err
	}
	// Without knowing how much else is lacking, the brake only marks. The next round may remove.
	result, err := brake.Apply(ctx, directory{c.Service}, brake.Report{Server: c.Server, Lacking: lacking, Partial: c.partial, By: c.session(0)})
	c.report.Removed += result.Removed
	c.report.Missing += result.Kept
	return err
}

// describe has the backend open each mailbox that may be added or seems to be lacking. That gives its partition and its
// exact name, and waits for a deletion that is under way. It also excludes what a unified server lists of other servers.
func (c *comparison) describe(ctx context.Context, items []item) (map[mbox.Name]cyrusadmin.Mailbox, error) {
	var names []mbox.Name
	for _, it := range items {
		if it.answer.Presence == cyrusadmin.Absent {
			names = append(names, it.record.Name)
		}
		for _, name := range it.candidates {
			if names = append(names, name); isSieve(name) {
				names = append(names, inboxOf(name))
			}
		}
	}
	slices.Sort(names)
	return c.client.Describe(ctx, slices.Compact(names))
}

// identify returns the record that a mailbox would have if the map had it on this backend.
func (c *comparison) identify(it item, opened map[mbox.Name]cyrusadmin.Mailbox) (mbox.Entry, bool) {
	for _, name := range it.candidates {
		m, ok := opened[name]
		if !ok && isSieve(name) {
			m, ok = opened[inboxOf(name)]
			m.ACL = it.answer.ACL
		}
		if ok && name.Validate() == nil {
			// GETACL has the ACL of the mailbox list, as a push does. The mailbox's own header can differ.
			if it.answer.ACL != "" {
				m.ACL = it.answer.ACL
			}
			return mbox.Entry{Name: name, Location: mbox.At(c.Server, m.Partition), ACL: m.ACL}, true
		}
	}
	// SYNCGET omits deleted scripts too, such as those that a failover has set aside. They need no record.
	if name := it.candidates[0]; c.before.InDeletedTree(name) && strings.Contains(string(name), ".#sieve.") {
		return mbox.Entry{}, false
	}
	if it.listed != cyrusadmin.Placeholder && !slices.ContainsFunc(it.candidates, func(name mbox.Name) bool { return lastChange(c.host.State(), name) > 0 }) {
		c.report.Unreadable.add(it.candidates[0])
	}
	return mbox.Entry{}, false
}

// isSieve reports whether a name may be the mailbox of a user's Sieve scripts, which SYNCGET omits. Cyrus: sieve_folder,
// whose default is #sieve.
func isSieve(name mbox.Name) bool {
	parent, _ := name.Parent()
	return parent.IsInbox() && strings.HasPrefix(string(name[len(parent):]), ".#")
}

// inboxOf returns the inbox that a name is, or is below; "" for a shared or deleted mailbox.
func inboxOf(name mbox.Name) mbox.Name {
	for more := true; more; name, more = name.Parent() {
		if name.IsInbox() {
			return name
		}
	}
	return ""
}

// lastChange returns the log index at which a name was last written or deleted, 0 if it is unknown.
func lastChange(v *fsm.View, name mbox.Name) uint64 {
	e, _ := v.Get(name)
	return max(e.Index, v.DeletedAt(name))
}

// inMove reports whether a mailbox, or its user, is being created or moved. A move counts from its first attempt, and
// again while its leftovers are removed, because that creates the folders at the source for a moment.
func (s *Service) inMove(name mbox.Name) bool {
	v := s.host.State()
	if v.MoveTarget(name) != "" || cyrussync.IsTemporary(name) {
		return true
	}
	for it := range v.RunningJobItems {
		if it.Name == string(fsm.MoveRoot(name)) {
			return true
		}
	}
	return slices.ContainsFunc([]mbox.Name{name, inboxOf(name)}, func(n mbox.Name) bool {
		e, _ := v.Get(n)
		return e.State == mbox.Reserved
	})
}

// askHolders returns the names among copies that the backend in their record lacks. A holder that cannot be asked lacks none.
func (c *comparison) askHolders(ctx context.Context, copies []mbox.Entry) map[mbox.Name]bool {
	byHolder := map[mbox.Server][]mbox.Name{}
	for _, mailbox := range copies {
		if e, _ := c.before.Get(mailbox.Name); e.State == mbox.Active {
			byHolder[e.Location.Server()] = append(byHolder[e.Location.Server()], e.Name)
		}
	}
	lacks := map[mbox.Name]bool{}
	for holder, names := range byHolder {
		if err := c.askHolder(ctx, holder, names, lacks); err != nil {
			c.host.Log.Debug("the holder of contested mailboxes could not be asked", "backend", holder, "err", err)
		}
	}
	return lacks
}

func (c *comparison) askHolder(ctx context.Context, holder mbox.Server, names []mbox.Name, lacks map[mbox.Name]bool) error {
	client, err := c.dial(ctx, holder)
	if err != nil {
		return err
	}
	defer client.Close()
	naming, err := client.Naming(ctx)
	if err != nil {
		return err
	}
	exts := make([]mbox.Extern, len(names))
	for i, name := range names {
		exts[i] = naming.External(name)
	}
	answers, err := client.ACLs(ctx, exts)
	if err != nil {
		return err
	}
	var absent []mbox.Name
	for i, a := range answers {
		if a.Presence == cyrusadmin.Absent {
			absent = append(absent, names[i])
		}
	}
	opened, err := client.Describe(ctx, absent)
	for _, name := range absent {
		_, opens := opened[name]
		lacks[name] = err == nil && !opens
	}
	return err
}

// place decides about the mailboxes that this backend has, and the map has nowhere or elsewhere. copies is in OrderDB.
func (c *comparison) place(now *fsm.View, copies []mbox.Entry, holderLacks map[mbox.Name]bool) (changes []change) {
	relocated := map[mbox.Name]bool{}
	for _, mailbox := range copies {
		name := mailbox.Name
		e, exists := now.Get(name)
		inbox, hasInbox := now.Get(inboxOf(name))
		elsewhere := hasInbox && inbox.Name != name && inbox.Location.Server() != c.Server && !relocated[inbox.Name]
		leftover := now.Leftover(name, c.Server)
		// With a MUPDATE identity that the backends share, the replica of a move's source deletes the user's new records when it
		// drops its copy (Cyrus: sync_support.c, do_unuser, is never local). That can happen before the move has ended.
		last, _ := now.Tombstone(name)
		wronglyDeleted := !exists && last.ByBackend() && last.Location.Server() == c.Server
		switch {
		case c.inMove(name) && !wronglyDeleted, exists && e.Location.Server() == c.Server:
		case c.changed(now, name), elsewhere && c.changed(now, inbox.Name):
			c.report.Postponed++
		case mailbox.ACL == mbox.WipeACL, now.DeletedElsewhere(name, c.Server):
			c.report.Stale.add(name)
		case !exists && !elsewhere:
			changes = append(changes, change{c.addition(now, mailbox, wronglyDeleted), &c.report.Added})
		case !exists && now.Leftover(inbox.Name, c.Server) && !inbox.Missing:
			c.report.Stale.add(name)
		case !exists:
			c.report.Stray.add(name)
		case holderLacks[name] && !leftover && !elsewhere && restored(now, name):
			// With Permissive the former holder's copy, should it reappear, is a conflict and not a leftover.
			changes = append(changes, change{c.activation(mailbox, e.Index, mbox.Takeover|mbox.Permissive), &c.report.Relocated})
			relocated[name] = true
		case slices.ContainsFunc(now.Conflict(name), func(k fsm.Conflict) bool { return k.Claimant == c.Server }):
			c.report.Conflicts++
		case leftover && !holderLacks[name] && !e.Missing:
			c.report.Stale.add(name)
		default: // it is refused and registered; without Sync also for a leftover
			changes = append(changes, change{c.activation(mailbox, e.Index, 0), &c.report.Conflicts})
		}
	}
	return changes
}

// changed reports whether a name was written or deleted during the comparison. A missing mark that its holder's round has
// set does not count. Nor does a new ACL: mailbox resolve needs the claim to see that a copy has revoked rights.
func (c *comparison) changed(now *fsm.View, name mbox.Name) bool {
	e, _ := now.Get(name)
	before, _ := c.before.Get(name)
	newACL := e.State == mbox.Active && before.State == mbox.Active && e.ACL != before.ACL
	stayed := e.Location == before.Location && (e.Missing || newACL)
	return lastChange(now, name) > c.before.Index() && !stayed
}

// restored reports whether a record is as a backup restore wrote it. A large restore overflows the history, so while the
// map is incomplete a record without any history counts too.
func restored(v *fsm.View, name mbox.Name) bool {
	is := v.Setting(fsm.SettingIncomplete) == fsm.IncompleteRestored
	v.History(name, func(e fsm.Event) bool {
		if e.Kind != fsm.EventConflict && e.Kind != fsm.EventMissing {
			is = e.Session == mbox.RestoreSession
		}
		return true
	})
	return is
}

func (c *comparison) activation(e mbox.Entry, ifIndex uint64, flags mbox.SessionFlags) mbox.Write {
	return mbox.Write{Kind: mbox.Activate, Name: e.Name, Location: e.Location, ACL: e.ACL, IfIndex: ifIndex, By: c.session(flags)}
}

// addition gives a mailbox a record. While a move is open, the map takes what its target has for a copy, and reports success
// without adding it, except in a repair (fsm: guardCopies). A mailbox whose last record named the target is no copy.
func (c *comparison) addition(now *fsm.View, mailbox mbox.Entry, wronglyDeleted bool) mbox.Write {
	w := c.activation(mailbox, mbox.IfAbsent, mbox.Sync)
	if wronglyDeleted && now.MoveTarget(mailbox.Name) == c.Server {
		w.By.ID = mbox.RepairSession + w.By.ID
	}
	return w
}

func (c *comparison) write(ctx context.Context, changes []change) error {
	for batch := range slices.Chunk(changes, commit.MaxUnit) {
		// IfAbsent does not cover a name that has come and gone, so tombstones are checked as late as possible.
		v := c.host.State()
		batch = slices.DeleteFunc(batch, func(ch change) bool { return v.DeletedAt(ch.Name) > c.before.Index() })
		writes := make([]mbox.Write, len(batch))
		for i, ch := range batch {
			writes[i] = ch.Write
		}
		limited, cancel := context.WithTimeout(ctx, writeLimit)
		verdicts, err := directory{c.Service}.Write(limited, writes)
		cancel()
		if err != nil {
			return fmt.Errorf("writing to the map: %w", err)
		}
		for i, verdict := range verdicts {
			if verdict.Outcome == mbox.Done || verdict.Outcome == mbox.Conflict {
				*batch[i].count++
			} else {
				c.report.Postponed++
			}
		}
	}
	return nil
}
