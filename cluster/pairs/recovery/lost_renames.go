package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"murder/cluster/consensus/lineage"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// Cyrus commits a rename, or a delayed deletion, before it tells the map and writes its sync log (mboxlist.c,
// mboxlist_renamemailbox). After a crash in between, the old name is missing, and the replica still has the mailbox under it.

// LostRenames returns the present names of those missing mailboxes that a backend still has, with all the mail of its replica's
// copy. It leaves out what it cannot confirm.
func (s *Service) LostRenames(ctx context.Context, backend mbox.Server, missing []mbox.Name) map[mbox.Name]mbox.Name {
	v := s.host.State()
	replica := v.Pair(backend).Replica()
	if replica == "" || v.Fenced(backend) {
		return nil
	}

	renames, err := s.findRenames(ctx, backend, replica, missing)
	if err != nil {
		s.host.Log.Info("cannot look for the new names of missing mailboxes", "backend", backend, "err", err)
		return nil
	}

	// A restore from a backup looks the same, but leads to a name that the mailbox has had before.
	history := lineage.Read(v, 0)
	maps.DeleteFunc(renames, func(_, to mbox.Name) bool { return history.Reappeared(to) })
	return renames
}

func (s *Service) findRenames(ctx context.Context, backend, replica mbox.Server, missing []mbox.Name) (map[mbox.Name]mbox.Name, error) {
	p, err := cyrussync.Open(ctx, s.admin, backend, replica)
	if err != nil {
		return nil, err
	}
	defer p.Close()

	copies, err := p.Target.States(ctx, missing)
	if err != nil || len(copies) == 0 {
		return nil, err
	}
	var ids []string
	oldNames := map[string]mbox.Name{}
	for _, f := range copies {
		ids, oldNames[f.Identity()] = append(ids, f.UniqueID), f.Name
	}
	present, err := p.Source.FoldersByID(ctx, ids)
	if err != nil {
		return nil, err
	}

	renames := map[mbox.Name]mbox.Name{}
	for _, f := range present {
		old := oldNames[f.Identity()]
		if old == "" || old == f.Name {
			continue
		}
		complete, err := hasMailOfCopy(ctx, p, f.Name, old)
		if err != nil {
			return nil, err
		}
		if complete {
			renames[old] = f.Name
		}
	}
	return renames, nil
}

// hasMailOfCopy reports whether a mailbox of the source has each message of one on the target.
func hasMailOfCopy(ctx context.Context, p *cyrussync.Pair, name, copied mbox.Name) (bool, error) {
	lacking := map[string]bool{}
	if _, err := p.Target.Messages(ctx, copied, func(m cyrusadmin.Message) { lacking[m.GUID] = true }); err != nil {
		return false, err
	}

	_, err := p.Source.Messages(ctx, name, func(m cyrusadmin.Message) { delete(lacking, m.GUID) })
	return len(lacking) == 0, err
}

// RepeatRenames applies LostRenames to the replica. Replication would not repeat a deletion, so a failover would undo it.
func (s *Service) RepeatRenames(ctx context.Context, backend mbox.Server, renames map[mbox.Name]mbox.Name) error {
	if len(renames) == 0 {
		return nil
	}

	replica := s.host.State().Pair(backend).Replica()
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return fmt.Errorf("connecting to the replica of %s: %w", backend, err)
	}
	defer c.Close()

	for _, from := range slices.SortedFunc(maps.Keys(renames), mbox.OrderDB.Compare) { // an inbox before its folders
		if err := cyrussync.Rename(ctx, c, from, renames[from]); err != nil {
			return fmt.Errorf("renaming %s to %s on the replica %s: %w", from, renames[from], replica, err)
		}
	}
	return nil
}
