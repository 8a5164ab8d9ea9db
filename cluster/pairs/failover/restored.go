package failover

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

func storedFloor(v *fsm.View) *cyrussync.Floor { return &cyrussync.Floor{Stored: v.UIDFloor()} }

func (s *Service) storeFloor(ctx context.Context, floor *cyrussync.Floor) error {
	v := s.host.State()
	return s.host.Propose(ctx, v.RaiseUIDFloor(floor.Next()))
}

// RepairRestored does on a restored backend what a failover does on a replica that has reached the log index since. No user may
// be there. It refuses a backend whose replica may be newer.
func (s *Service) RepairRestored(ctx context.Context, server mbox.Server, since uint64) error {
	if err := replication.CheckNotOlder(ctx, s.host, &s.admin, server); err != nil {
		return err
	}
	v := s.host.State()
	if err := s.host.Propose(ctx, v.ReplaceSetting(fsm.SettingRepaired+string(server), fmt.Sprint(s.host.Now().Unix()))); err != nil {
		return err
	}

	listed, _, err := pairjob.List(ctx, s.host, s.admin, server)
	if err != nil {
		return err
	}
	a, err := s.confirm(ctx, server, decide.Align(v, server, listed, since))
	if err != nil {
		return err
	}
	if len(a.Aside)+len(a.Renames) > 0 {
		if err := s.align(ctx, server, a); err != nil {
			return err
		}
		if listed, _, err = pairjob.List(ctx, s.host, s.admin, server); err != nil {
			return err
		}
	}
	return s.repairFolders(ctx, v, server, listed, since)
}

// repairFolders fails if most folders do, as when the spool is not mounted. A few corrupt ones must not keep all users out.
func (s *Service) repairFolders(ctx context.Context, v *fsm.View, server mbox.Server, names []mbox.Name, since uint64) error {
	var records []mbox.Entry
	for _, name := range names {
		if e, mapped := v.Get(name); !mapped { // reconciliation may add it
			gone, _ := v.Tombstone(name)
			records = append(records, mbox.Entry{Name: name, ACL: gone.ACL})
		} else if e.Location.Server() == server {
			records = append(records, e)
		}
	}

	queue, h, floor := newUserQueue(records), lineage.Read(v, since), storedFloor(v)
	failures := make([][]mbox.Name, min(takeoverWorkers, len(queue.users)))
	group, work := errgroup.WithContext(ctx)
	for i := range failures {
		group.Go(func() error {
			c, err := s.admin.Dial(work, server)
			if err != nil {
				return err
			}
			defer c.Close()

			for user := queue.next(); user != nil; user = queue.next() {
				acls, err := currentACLs(work, v, c, h, user)
				if err == nil {
					err = floor.Repair(work, c, acls)
				}
				if err != nil && !cyrussync.IsRefusal(err) {
					return err
				}
				failures[i] = slices.AppendSeq(failures[i], maps.Keys(acls))
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}

	failed := slices.Concat(failures...)
	if 2*len(failed) > len(records) {
		return fmt.Errorf("%d of its %d mailboxes cannot be opened or changed: mount or restore its spool", len(failed), len(records))
	}
	for _, name := range failed {
		s.host.Log.Error("a restored mailbox cannot be opened; check its rights after you reconstruct it", "backend", server, "mailbox", name)
	}
	return s.storeFloor(ctx, floor)
}
