package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"murder/cluster/backends"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// currentMap returns a view with everything that was committed before the call.
func (s *Service) currentMap(ctx context.Context) (*fsm.View, error) {
	if _, err := s.host.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.host.State(), nil
}

// records returns what moves under a name, the name itself first: a shared mailbox, or a user's live and deleted folders.
func records(v *fsm.View, ns mbox.Namespace, root mbox.Name) (list []mbox.Entry) {
	add := func(e mbox.Entry) bool {
		list = append(list, e)
		return true
	}
	if !root.IsInbox() {
		if e, ok := v.Get(root); ok {
			add(e)
		}
		return list
	}
	mbox.Subtree(v, root, add)
	_, local := root.Split()
	mbox.Subtree(v, root[:len(root)-len(local)]+mbox.Name(cmp.Or(ns.Deleted, "DELETED"))+"."+local, add)
	return list
}

func namesOf(entries []mbox.Entry) []mbox.Name {
	names := make([]mbox.Name, len(entries))
	for i, e := range entries {
		names[i] = e.Name
	}
	return names
}

func activeAt(e mbox.Entry, server mbox.Server) bool {
	return e.State == mbox.Active && e.Location.Server() == server
}

// write changes the map in the name of this move.
func (w *worker) write(ctx context.Context, writes ...mbox.Write) error {
	if len(writes) == 0 {
		return nil
	}
	for i := range writes {
		writes[i].By = mbox.Session{ID: mbox.RepairSession + "move/" + backends.MoveID(w.ID), Identity: "move " + backends.MoveID(w.ID), Peer: w.host.ID,
			Servers: []mbox.Server{w.From, w.To}}
	}
	verdicts, err := w.host.Write(ctx, writes)
	for i, v := range verdicts {
		if err == nil && v.Outcome != mbox.Done {
			err = outage{fmt.Errorf("the record of %s could not be changed: %v", writes[i].Name, v.Outcome)}
		}
	}
	return err
}

// activation ends the transfer of a name, unless its record has changed.
func activation(e mbox.Entry, at mbox.Location, acl mbox.ACL) mbox.Write {
	return mbox.Write{Kind: mbox.Activate, Name: e.Name, Location: at, ACL: acl, IfIndex: e.Index}
}

func removal(e mbox.Entry) mbox.Write {
	return mbox.Write{Kind: mbox.Remove, Name: e.Name, IfIndex: e.Index}
}

// openToEveryone reports whether an ACL lets a group or "anyone" read, so that the readers cannot be named.
func openToEveryone(entries []mbox.Entry) bool {
	return slices.ContainsFunc(entries, func(e mbox.Entry) bool {
		_, everyone := cyrussync.Readers([]cyrusadmin.Folder{{Name: e.Name, ACL: e.ACL}})
		return everyone
	})
}

// carryEveryonesSeen copies the seen state of all users of the map if the readers cannot be named, and returns those who have one.
func (w *worker) carryEveryonesSeen(ctx context.Context, holder *cyrusadmin.Client) ([]mbox.UserID, error) {
	v := w.host.State()
	if !openToEveryone(records(v, w.ns, w.Name)) {
		return nil, nil
	}
	var users []mbox.UserID
	v.Ascend("", func(e mbox.Entry) bool {
		if e.Name.IsInbox() && e.Name != w.Name {
			user, _ := w.ns.Owner(e.Name)
			users = append(users, user)
		}
		return true
	})
	folders, err := holder.Folders(ctx, w.Name)
	if err != nil {
		return nil, err
	}
	return w.pair.CarrySeen(ctx, folders, users)
}
