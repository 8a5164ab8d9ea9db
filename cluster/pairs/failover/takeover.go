package failover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"

	"murder/cluster/admin/names"
	"murder/cluster/backends"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	// takeoverWorkers is how many users are prepared at a time. Each folder is a synchronous write on the replica.
	takeoverWorkers = 8
	// switchFolders is after how many prepared folders their users are switched, unless one of them is waiting.
	switchFolders = 100

	writeProbe mbox.Name = cyrussync.ProbePrefix + "write"
)

// checkWritable passes a replica that does not respond, because the job waits for it later.
func (s *Service) checkWritable(ctx context.Context, replica mbox.Server) error {
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return nil
	}
	defer c.Close()

	if err := backends.CheckWritable(ctx, c, writeProbe); err != nil {
		return fmt.Errorf("the replica %s: %w", replica, err)
	}
	return nil
}

// prepare brings the replica's names up to date. No user may be there yet. It returns those names if it has changed none, and
// otherwise nil.
func (s *Service) prepare(ctx context.Context, p pairjob.Params) (has map[mbox.Name]bool, _ error) {
	a, _, err := s.compare(ctx, p.Backend, p.Replica)
	if err != nil {
		return nil, fmt.Errorf("waiting for the replica %s: %w", p.Replica, err)
	}
	if len(a.Aside)+len(a.Renames) == 0 {
		return a.Has, nil
	}
	return nil, s.align(ctx, p.Replica, a)
}

// switchRecords gives the replica the mailboxes that it has, and returns how many it has got and how many it lacks. It lists
// them if has is nil.
func (s *Service) switchRecords(ctx context.Context, t *jobs.Task, p pairjob.Params, has map[mbox.Name]bool) (switched, missing int, err error) {
	if has == nil {
		listed, _, err := pairjob.List(ctx, s.host, s.admin, p.Replica)
		if err != nil {
			return 0, 0, fmt.Errorf("waiting for the replica %s: %w", p.Replica, err)
		}
		has = decide.Aligned(listed).Has
	}
	if err := t.Continue(); err != nil {
		return 0, 0, err
	}
	for _, w := range decide.UndoInterrupted(s.host.State(), p.Backend, has, pairjob.Session(s.host)) {
		if _, err := s.host.Write(ctx, []mbox.Write{w}); err != nil {
			return 0, 0, err
		}
	}

	v := s.host.State()
	point, err := replication.Verified(ctx, v, &s.admin, p.Backend, p.Replica)
	if err != nil {
		return 0, 0, fmt.Errorf("waiting for the replica %s: %w", p.Replica, err)
	}
	records := sortRecords(v, p.Backend, point, has, setAside(s.admin.Namespace(), has))
	if err := pairjob.Write(ctx, s.host, mbox.Remove, records.Dropped); err != nil {
		return 0, 0, err
	}
	adopted, err := s.readAdopted(ctx, p.Replica, records.Adopted)
	if err != nil {
		return 0, 0, fmt.Errorf("waiting for the replica %s: %w", p.Replica, err)
	}
	unusable, err := s.takeOver(ctx, v, p, point, slices.Concat(records.Present, adopted))
	if err != nil {
		return 0, 0, err
	}
	if unusable, err = s.adopt(ctx, p.Replica, adopted, unusable); err != nil {
		return 0, 0, err
	}

	// A deleted folder is never missing. Its inbox may be on another backend by now, and no return could then copy it.
	lacking, deleted := records.Lacking, []mbox.Entry(nil)
	for _, e := range unusable {
		if v.InDeletedTree(e.Name) {
			deleted = append(deleted, e)
		} else {
			lacking = append(lacking, e)
		}
	}
	if err := pairjob.Write(ctx, s.host, mbox.Remove, deleted); err != nil {
		return 0, 0, err
	}
	if len(lacking) > 0 { // the status still counts them once they are forgotten
		if err := t.Step(pairjob.StepSwitching, strconv.Itoa(len(lacking))); err != nil {
			return 0, 0, err
		}
	}
	// The mark raises the alert for missing mailboxes, and lets murderctl backend forget remove them.
	if err := pairjob.Write(ctx, s.host, mbox.MarkMissing, lacking); err != nil {
		return 0, 0, err
	}
	if err := pairjob.Promote(ctx, s.host, p.Replica); err != nil {
		return 0, 0, err
	}
	return len(records.Present) - len(unusable), len(lacking), s.inheritLeftovers(ctx, p.Backend, p.Replica, has)
}

// sortRecords is for a replica that has some names, and has had the doubted ones.
func sortRecords(v *fsm.View, backend mbox.Server, point replication.Point, has map[mbox.Name]bool, doubted []string) decide.Records {
	records := decide.SortRecords(v, backend, has)
	if certain, presumed := syncrep.HasAllChanges(v, backend); presumed && !point.RolledBack {
		h := lineage.Read(v, point.Index)
		records.DropUnacknowledged(h, doubted, certain)
		if certain {
			records.FollowReplica(v, h, backend, has)
		}
	}
	return records
}

// setAside returns the former names of the mailboxes that a failover has set aside and kept.
func setAside(ns mbox.Namespace, has map[mbox.Name]bool) (former []string) {
	for name := range has {
		if kept, ok := names.AsCopy(ns, name); ok && cyrussync.IsSetAside(ns, name) {
			former = append(former, string(kept.Original))
		}
	}
	return former
}

// takeOver prepares each user's folders on the replica, and then points their records there. It returns those that Cyrus refuses.
func (s *Service) takeOver(ctx context.Context, v *fsm.View, p pairjob.Params, point replication.Point, records []mbox.Entry) (unusable []mbox.Entry, err error) {
	queue := newUserQueue(records)
	s.queues.Store(p.Backend, queue)
	defer s.queues.CompareAndDelete(p.Backend, queue)

	attempt, err := s.beginTakeover(ctx, v, p)
	if err != nil {
		return nil, fmt.Errorf("waiting for the replica %s: %w", p.Replica, err)
	}

	if point.RolledBack && v.ClusterVersion() >= fsm.Version8 {
		attempt.Floor = storedFloor(v)
	}

	h := lineage.Read(v, point.Index)
	h.Protected, _ = syncrep.HasAllChanges(v, p.Backend)
	var mu sync.Mutex
	job := ctx
	group, ctx := errgroup.WithContext(ctx)
	for range min(takeoverWorkers, len(queue.users)) {
		group.Go(func() error {
			c, err := s.admin.Dial(ctx, p.Replica)
			if err != nil {
				return fmt.Errorf("waiting for the replica %s: %w", p.Replica, err)
			}
			defer c.Close()
			if point.Relayed { // so coordinators reach its sync_server
				s.cfg.Relay.SkipSyncLog(ctx, s.admin, c)
			}

			var ready []mbox.Entry
			for user := queue.next(); user != nil; user = queue.next() {
				good, bad, err := s.takeOverUser(ctx, v, h, c, attempt, user)
				if err != nil {
					return fmt.Errorf("preparing %s on %s: %w", user[0].Name, p.Replica, err)
				}
				mu.Lock()
				unusable = append(unusable, bad...)
				mu.Unlock()
				if ready = append(ready, good...); len(ready) >= switchFolders || queue.awaited(ready) {
					if err := s.repoint(ctx, v, p, ready); err != nil {
						return err
					}
					ready = nil
				}
			}
			return s.repoint(ctx, v, p, ready)
		})
	}
	err = group.Wait()
	if attempt.Floor != nil { // also after a failure, because some users may have switched
		err = cmp.Or(err, s.storeFloor(job, attempt.Floor))
	}
	return unusable, err
}

func (s *Service) beginTakeover(ctx context.Context, v *fsm.View, p pairjob.Params) (t cyrussync.Takeover, err error) {
	c, err := s.admin.Dial(ctx, p.Replica)
	if err != nil {
		return t, err
	}
	defer c.Close()

	t.Failover, t.ToJournal = pairjob.FailoverOf(v, p.Backend), c.HasServerNotes()
	t.Earlier, err = t.ReadJournal(ctx, c)
	return t, err
}

func (s *Service) takeOverUser(ctx context.Context, v *fsm.View, h lineage.History, c *cyrusadmin.Client, attempt cyrussync.Takeover, records []mbox.Entry) (good, bad []mbox.Entry, err error) {
	root := fsm.MoveRoot(records[0].Name)
	verified, err := hasRecordedInbox(ctx, v, c, root)
	if err != nil && !cyrussync.IsRefusal(err) {
		return nil, nil, err
	}
	if !verified {
		s.host.Log.Warn("a user cannot switch to the replica, whose inbox cannot be opened or may be an earlier owner's",
			"replica", c.Conn().Server, "mailbox", root)
		return nil, records, nil
	}

	var failed map[mbox.Name]error
	acls, err := currentACLs(ctx, v, c, h, records)
	if err == nil {
		failed, err = attempt.Prepare(ctx, c, root, acls)
	}
	if cyrussync.IsRefusal(err) {
		s.host.Log.Warn("a user cannot switch to the replica", "replica", c.Conn().Server, "mailbox", root, "err", err)
		return nil, records, nil
	} else if err != nil {
		return nil, nil, err
	}
	for _, e := range records {
		if why := failed[e.Name]; why != nil {
			s.host.Log.Warn("a mailbox cannot switch to the replica", "replica", c.Conn().Server, "mailbox", e.Name, "err", why)
			bad = append(bad, e)
		} else {
			e.ACL = acls[e.Name]
			good = append(good, e)
		}
	}
	return good, bad, s.releaseUnread(ctx, good)
}

// repoint switches prepared records. Then it records the ACLs that limitACLs has reduced since the view v, because frontends serve
// LIST and GETACL from the map. A record at a fenced server cannot be changed.
func (s *Service) repoint(ctx context.Context, v *fsm.View, p pairjob.Params, prepared []mbox.Entry) error {
	if err := pairjob.Repoint(ctx, s.host, p.Backend, p.Replica, prepared); err != nil {
		return err
	}

	for _, e := range prepared {
		old, _ := v.Get(e.Name)
		now, _ := s.host.State().Get(e.Name)
		if old.ACL == "" || old.ACL == e.ACL || now.ACL != old.ACL || now.State != mbox.Active {
			continue
		}
		w := mbox.Write{Kind: mbox.Activate, Name: e.Name, Location: now.Location, ACL: e.ACL, IfIndex: now.Index, By: pairjob.Session(s.host, p.Replica)}
		if _, err := s.host.Write(ctx, []mbox.Write{w}); err != nil {
			return err
		}
	}
	return nil
}

// currentACLs returns the ACLs that a server's copies of some records must get.
func currentACLs(ctx context.Context, v *fsm.View, c *cyrusadmin.Client, h lineage.History, records []mbox.Entry) (map[mbox.Name]mbox.ACL, error) {
	acls := make(map[mbox.Name]mbox.ACL, len(records))
	for _, e := range records {
		if acls[e.Name] = e.ACL; e.Transfer {
			hold, _ := v.Hold(e.Name)
			acls[e.Name] = hold.ACL
		} else if _, personal := e.Name.User(); !personal && e.State == mbox.Active {
			acls[e.Name] = cmp.Or(e.ACL, cyrussync.NoRights) // a closed shared mailbox has an empty ACL
		}
	}
	return acls, limitACLs(ctx, v, c, h, acls)
}

// limitACLs reduces some ACLs to what the replica grants too: those that may come from a backup, so that no revoked right returns,
// and those of names that were reused before h.Since, or beyond the history. If that change was lost with the sync log, the replica
// still has the earlier mailbox.
func limitACLs(ctx context.Context, v *fsm.View, replica *cyrusadmin.Client, h lineage.History, acls map[mbox.Name]mbox.ACL) error {
	var doubtful []mbox.Name
	for name := range acls {
		if h.ACLInDoubt(v, name).Possibly() {
			doubtful = append(doubtful, name)
		}
	}
	if len(doubtful) == 0 {
		return nil
	}
	folders, err := replica.States(ctx, doubtful)
	for _, f := range folders {
		if l := h.Current[f.Name]; l != nil && l.EarlierName != "" && fsm.MoveRoot(l.EarlierName) != fsm.MoveRoot(f.Name) {
			acls[f.Name] = cyrussync.CommonACL(f, acls[f.Name]) // the replica's ACL may have the owner's former name
		} else {
			acls[f.Name] = cmp.Or(acls[f.Name].Common(f.ACL), cyrussync.NoRights)
		}
	}
	return err
}
