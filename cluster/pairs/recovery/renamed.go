package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// The old backend can have a mailbox under an earlier name. Cyrus refuses the present name there while that copy exists.

// errNameFreed asks for a second pass, whose listing no longer has the earlier owner's folders.
const errNameFreed refusal = "an earlier owner's copy was in the way, and is deleted now; repeat the command"

// inTheWay is a mailbox on the old backend that has the unique ID of another one, which a rejoin must copy there.
type inTheWay struct{ copied, wanted mbox.Name }

func (e inTheWay) Error() string {
	return fmt.Sprintf("it is an earlier copy of %s, and prevents a new one; first try repeating the command"+seeRunbook, e.wanted)
}

func (inTheWay) Unwrap() error { return cyrussync.ErrRefused }

// blameEarlierName converts the error of a Mirror, unless the successor itself has two mailboxes with that unique ID.
func blameEarlierName(ctx context.Context, p *cyrussync.Pair, cause error) error {
	duplicate, ok := errors.AsType[*cyrussync.DuplicateError](cause)
	if !ok {
		return cause
	}
	both, err := p.Target.States(ctx, []mbox.Name{duplicate.Name, duplicate.Other})
	if err != nil {
		return err
	}
	if len(both) == 2 && both[0].UniqueID == both[1].UniqueID {
		return cause
	}
	return inTheWay{copied: duplicate.Other, wanted: duplicate.Name}
}

// presentName looks for a root of the old backend on the backends in service, by its unique ID. It returns a nil Pair unless the
// map has it there under another name. A backend that cannot be asked only leaves the copy in place.
func (w *worker) presentName(ctx context.Context, root cyrusadmin.Folder) (*cyrussync.Pair, mbox.Name, error) {
	v := w.host.State()
	successor := lastSuccessor(v, w.Backend)
	others := slices.DeleteFunc(w.admin.Named(), func(server mbox.Server) bool { return server == successor })
	for _, server := range slices.Insert(others, 0, successor) {
		if _, failed := w.unreachable.Load(server); failed || v.Standby(server) {
			continue
		}
		var found []cyrusadmin.Folder
		p, err := w.pair(ctx, server)
		if err == nil {
			found, err = p.Target.FoldersByID(ctx, []string{root.UniqueID})
		}
		if err != nil && !cyrussync.IsRefusal(err) {
			if server == successor && slices.Contains(w.admin.Named(), server) || ctx.Err() != nil {
				return nil, "", err
			}
			w.host.Log.Info("cannot look for renamed mailboxes", "backend", server, "err", err)
			w.unreachable.Store(server, true)
		}

		for _, f := range found {
			e, _ := w.host.State().Get(f.Name)
			if f.Identity() != root.Identity() || f.Name == root.Name || v.InDeletedTree(f.Name) || e.Missing || e.Location.Server() != server {
				continue
			}
			if _, err := w.home(fsm.MoveRoot(f.Name)); err != nil {
				return nil, "", err
			}
			return p, f.Name, nil
		}
	}
	return nil, "", nil
}

// awaitSecondCopy waits for the replica that must have a renamed or deleted user's folders. A rescued user may have left the successor.
func (w *worker) awaitSecondCopy(ctx context.Context, folders []cyrusadmin.Folder, rescued bool) (err error) {
	var p *cyrussync.Pair
	if rescued {
		p, _, err = w.presentName(ctx, folders[0])
	} else {
		p, err = w.pair(ctx, w.replacement())
	}
	if p == nil {
		return cmp.Or[error](err, errUnmapped)
	}
	return p.AwaitRenamed(ctx, folders)
}

// keptUnderNewName reports whether a root has been renamed, and its backend has every message of the old backend's folders.
// Unlike superseded, it needs no note of the failover. A user who was on another backend then has none, but the old backend
// can have a copy from a move.
func (w *worker) keptUnderNewName(ctx context.Context, folders []cyrusadmin.Folder) (bool, error) {
	if !slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return f.LastUID > 0 }) { // as after an unacknowledged CREATE
		return true, nil
	}

	p, name, err := w.presentName(ctx, folders[0])
	if p == nil {
		return false, err
	}
	kept, err := p.HasAllMail(ctx, name, folders)
	return kept, asRefusal(err)
}
