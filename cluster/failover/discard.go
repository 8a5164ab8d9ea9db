package failover

import (
	"context"
	"fmt"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// checkReadable refuses a user with a folder that is listed but not among folders. Cyrus silently omits a folder that it
// cannot open (sync_support.c, sync_mailbox_byentry), so its mail has not been compared.
func (r *recovery) checkReadable(root mbox.Name, folders []cyrusadmin.Folder) error {
	read := make(map[mbox.Name]bool, len(folders))
	for _, f := range folders {
		read[f.Name] = true
	}
	for _, name := range r.listed[root] {
		if !read[name] {
			return refusal(fmt.Sprintf("run reconstruct there: Cyrus cannot open %s", name))
		}
	}
	return nil
}

// discard deletes a user from the old backend. Compared are its folders there, as they were before the recovery.
func (w *worker) discard(ctx context.Context, p *cyrussync.Pair, root mbox.Name, home mbox.Server, compared []cyrusadmin.Folder) error {
	if len(compared) == 0 {
		return nil
	}
	if err := w.checkNotReplicating(ctx, compared[0].Partition); err != nil {
		return err
	}
	if _, err := w.host.Barrier(ctx); err != nil {
		return err
	}
	if now, err := w.home(root); err != nil {
		return err
	} else if now != home {
		return refusal("it was moved meanwhile; repeat the command")
	}
	if current, err := p.Target.Folder(ctx, root); err != nil {
		return err
	} else if compared[0].Name == root && compared[0].UniqueID != current.UniqueID {
		return errReused
	}
	return w.remove(ctx, p.Source, root, compared)
}

// remove deletes a user's folders from the old backend, unless they have changed or are in use.
func (r *recovery) remove(ctx context.Context, c *cyrusadmin.Client, root mbox.Name, compared []cyrusadmin.Folder) error {
	folders, err := c.States(ctx, r.listed[root])
	if err != nil {
		return err
	}
	if !slices.EqualFunc(folders, compared, func(a, b cyrusadmin.Folder) bool { return a.UniqueID == b.UniqueID && a.LastUID == b.LastUID }) {
		return errReceiving
	}
	for _, f := range folders {
		if err := r.guard(ctx, f.Name, r.Backend); err != nil {
			return err
		}
	}
	for _, f := range folders { // the inbox is the first
		if err := c.RemoveUnreplicated(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// checkNotReplicating must precede every deletion on the old backend: see cyrusadmin.Client.RemoveUnreplicated for what a
// running sync_client could still do.
func (w *worker) checkNotReplicating(ctx context.Context, partition string) error {
	successor := recordOf(w.host.State(), w.Backend).Successor
	if w.host.State().Fenced(successor) || !slices.Contains(w.node.Load().Named(), successor) { // it serves no user any more
		return nil
	}
	p, err := w.pair(ctx, successor)
	if err != nil {
		return err
	}
	return w.probe.Check(ctx, p, partition)
}

func (r *recovery) removeProbe(ctx context.Context) error {
	c, err := dialer{r.Service}.Dial(ctx, r.Backend)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.LocalRemove(ctx, cyrussync.ProbeName)
}

// checkEmpty counts the users whose folders were created on the old backend during the discard.
func (r *recovery) checkEmpty(ctx context.Context) error {
	listed, err := r.list(ctx, r.Backend)
	if err != nil {
		return err
	}
	for _, root := range r.roots(listed) {
		r.leave(root, errReceiving)
	}
	return nil
}
