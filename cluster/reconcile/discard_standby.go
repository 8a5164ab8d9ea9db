package reconcile

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// planStandby reads the copies on a replica or a failed-over backend. Either may still be configured to replicate to the
// backend in service, so they are deleted by cyrusadmin.Client.RemoveUnreplicated, and only if that is safe.
func (d *discarding) planStandby(ctx context.Context, copies []Copy) error {
	if !d.view.Standby(d.server) {
		return nil
	}
	var names []mbox.Name
	for _, c := range copies {
		names = append(names, mbox.Name(c.Name))
	}
	if inbox := inboxOf(names[0]); inbox != "" && inbox != names[0] {
		answers, err := d.client.ACLs(ctx, []mbox.Extern{d.naming.External(inbox)})
		if err != nil {
			return err
		}
		if answers[0].Presence != cyrusadmin.Absent {
			return outcome.Refuse("replication from %s could repeat the deletion of a single folder on the backend in service: "+
				"discard the whole user, %s", d.server, admin.ShellWord(string(inbox)))
		}
	}
	folders, err := d.client.States(ctx, names)
	if err != nil {
		return err
	}
	d.folders = map[mbox.Name]cyrusadmin.Folder{}
	for _, f := range folders {
		d.folders[f.Name] = f
	}
	for _, name := range names {
		if d.folders[name].Name == "" {
			return outcome.Refuse("%s cannot open %s, and so cannot delete it safely: run reconstruct there", d.server, name)
		}
	}
	return nil
}

// checkNotReplicating refuses while a standby replicates to the backend that it has replaced, or that has replaced it.
func (d *discarding) checkNotReplicating(ctx context.Context, partition string) error {
	b, _ := d.view.Backend(d.server)
	partner := cmp.Or(b.Successor, b.ReplicaOf)
	if d.view.Fenced(partner) || !slices.Contains(d.node.Load().Named(), partner) { // it serves no user any more
		return nil
	}
	target, err := d.dial(ctx, partner)
	if err != nil {
		return outcome.Refuse("cannot check that %s does not replicate to %s: %v", d.server, partner, err)
	}
	defer target.Close()
	err = new(cyrussync.Probe).Check(ctx, &cyrussync.Pair{Source: d.client, Target: target}, partition)
	if errors.Is(err, cyrussync.ErrReplicating) {
		err = outcome.Refuse("%s still replicates to %s: stop sync_client there, set sync_log: no, and repeat the command", d.server, partner)
	}
	return cmp.Or(err, d.client.LocalRemove(ctx, cyrussync.ProbeName))
}
