package failover

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	probePrefix = "murder-replication-probe-"
	// probeWait is five times the default of Cyrus's sync_repeat_interval.
	probeWait = 5 * time.Second
)

var errReplicating = errors.New("the backend still replicates, so a discard would also delete the users from its successor")

// checkReadable refuses a user with a folder that is listed but not among folders. Cyrus silently omits a folder that it
// cannot open (sync_support.c, sync_mailbox_byentry), so its mail has not been compared.
func (r *recovery) checkReadable(root mbox.Name, folders []cyrusadmin.Folder) error {
	read := make(map[mbox.Extern]bool, len(folders))
	for _, f := range folders {
		read[r.naming.External(f.Name)] = true
	}
	for _, name := range r.listed[root] {
		if !read[name] {
			return refusal(fmt.Sprintf("run reconstruct there: Cyrus cannot open %s", name))
		}
	}
	return nil
}

// discard deletes a user from the old backend. Compared are its folders there, as they were before the recovery.
func (r *recovery) discard(ctx context.Context, p *cyrussync.Pair, root mbox.Name, home mbox.Server, compared []cyrusadmin.Folder) error {
	if len(compared) == 0 {
		return nil
	}
	if err := r.checkNotReplicating(ctx, compared[0].Partition); err != nil {
		return err
	}
	if _, err := r.host.Barrier(ctx); err != nil {
		return err
	}
	if now, err := r.home(root); err != nil {
		return err
	} else if now != home {
		return refusal("it was moved meanwhile; repeat the command")
	}
	folders, err := p.Source.Folders(ctx, root)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(folders, compared, func(a, b cyrusadmin.Folder) bool { return a.UniqueID == b.UniqueID && a.LastUID == b.LastUID }) {
		return refusal("it still receives mail there; stop the MTA that delivers it, and repeat the command")
	}
	if current, err := p.Target.Folder(ctx, root); err != nil {
		return err
	} else if folders[0].Name == root && folders[0].UniqueID != current.UniqueID {
		return fmt.Errorf("%w: %s has another %s", cyrussync.ErrForeignCopy, r.Backend, root)
	}
	back := *p
	back.Source, back.Target = p.Target, p.Source
	// Recovered messages have new UIDs, so RemoveCopy's comparison by UID would refuse. Rescue has compared them by content.
	return back.RemoveCopy(ctx, root, true)
}

// checkNotReplicating must precede every deletion on the old backend. Cyrus logs those for replication even if they are
// local (user.c, user_deletedata; only sync_server calls sync_log_suppress), and no command tells whether sync_client runs.
// So the first call creates an empty mailbox there, and each call looks for it on the successor.
func (r *recovery) checkNotReplicating(ctx context.Context, partition string) error {
	successor := recordOf(r.host.State(), r.Backend).Successor
	if r.host.State().Fenced(successor) || !slices.Contains(r.node.Load().Named(), successor) { // it serves no user any more
		return nil
	}
	p, err := r.pair(ctx, successor)
	if err != nil {
		return err
	}
	var until time.Time
	if r.probe == "" {
		id := strings.ToLower(rand.Text()[:24])
		name := mbox.Name(probePrefix + id)
		if err := p.Source.Apply(ctx, cyrusadmin.EmptyFolder(name, id, partition, "murder-probe\tl\t"), nil); err != nil {
			return err
		}
		r.probe, r.probes, until = name, append(r.probes, name), time.Now().Add(probeWait)
	}
	for {
		switch _, err := p.Target.Folder(ctx, r.probe); {
		case err == nil:
			return errors.Join(errReplicating, p.Target.LocalRemove(ctx, r.probe))
		case !errors.Is(err, cyrusadmin.ErrNoMailbox):
			r.probe = "" // the next call must wait again
			return err
		case time.Now().After(until):
			return nil
		case !sleep(ctx, probeWait/25):
			return ctx.Err()
		}
	}
}

// removeProbes deletes the probes from the old backend, also those of earlier attempts.
func (r *recovery) removeProbes(ctx context.Context) error {
	if len(r.probes) == 0 {
		return nil
	}
	c, err := dialer{r.Service}.Dial(ctx, r.Backend)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, name := range r.probes {
		if err := c.LocalRemove(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
