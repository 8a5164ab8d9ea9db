package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// deletions returns one for each user and each shared mailbox among the names, which are in mbox.OrderDB.
func (d *discarding) deletions(ctx context.Context, names []mbox.Name) (list []cyrussync.Deletion, err error) {
	folders, err := d.client.States(ctx, names)
	if err != nil {
		return nil, err
	}
	opened := map[mbox.Name]cyrusadmin.Folder{}
	for _, f := range folders {
		opened[f.Name] = f
	}
	ids, err := d.checkIDs(ctx, folders)
	if err != nil {
		return nil, err
	}
	site, index := d.site, map[mbox.Name]int{}
	site.Guard, site.ProbeSince = d.guard(site.Guard), time.Now()
	for _, name := range names {
		if opened[name].Name == "" {
			return nil, outcome.Refuse("%s cannot open %s, and so cannot delete it safely: if its partition is mounted, run %s there, "+
				"or %s after an interrupted XFER", d.server, name,
				admin.CyrusCommand("reconstruct", "--", admin.ShellWord(d.naming.External(name))), admin.CyrusCommand("ctl_mboxlist", "-m"))
		}
		root := fsm.MoveRoot(name)
		if _, known := index[root]; !known {
			holder, err := d.holder(ctx, name, root)
			if err != nil {
				return nil, err
			}
			index[root] = len(list)
			list = append(list, cyrussync.Deletion{Site: site, Copy: d.client, InUse: holder, Root: root, IDs: ids, Force: d.force})
		}
		list[index[root]].Folders = append(list[index[root]].Folders, opened[name])
	}
	return list, nil
}

// checkIDs refuses, even with --force, a copy that has the unique ID of a mailbox in use on the same backend. If the other is a
// copy too, its owner may lack that mail, which is a doubt.
func (d *discarding) checkIDs(ctx context.Context, copies []cyrusadmin.Folder) (cyrussync.IDCheck, error) {
	ids, err := cyrussync.CheckIDs(ctx, d.client, copies)
	if err != nil {
		return ids, err
	}

	v, own := d.host.State(), map[mbox.Extern]bool{}
	for _, f := range copies {
		own[d.naming.External(f.Name)] = true
	}
	for _, f := range copies {
		for _, ext := range ids.Sharers(f.UniqueID) {
			if own[ext] {
				continue
			}
			others := d.naming.Internal(ext)
			if i := slices.IndexFunc(others, func(n mbox.Name) bool { return heldBy(v, n, d.server) }); i >= 0 {
				return ids, outcome.Refuse("the copy of %s has the same unique ID as %s, which is in use on %s and would be destroyed too; see %s",
					f.Name, others[i], d.server, duplicatesDoc)
			}
			d.doubts = append(d.doubts, fmt.Sprintf("%s has the same unique ID as %s, whose copy would be destroyed too: "+
				"save both owners' mail first", f.Name, ext))
		}
		ids.Allow(f.UniqueID)
	}
	return ids, nil
}

// guard also refuses a mailbox whose record has changed since the plan.
func (d *discarding) guard(inUse func(context.Context, mbox.Name, mbox.Server) error) func(context.Context, mbox.Name, mbox.Server) error {
	return func(ctx context.Context, name mbox.Name, at mbox.Server) error {
		if err := inUse(ctx, name, at); err != nil {
			return err
		}
		if lastChange(d.host.State(), name) != lastChange(d.view, name) || d.busy(name) {
			return outcome.Refuse("the record of %s has changed: review the new plan", name)
		}
		return nil
	}
}

// busy is inMove, except for a temporary mailbox that no move can need any more.
func (d *discarding) busy(name mbox.Name) bool {
	if cyrussync.IsTemporary(name) {
		return backends.CheckNoMoves(d.host.State(), d.server) != nil
	}
	return d.inMove(name)
}

// holder connects to the other backend on which the map has the first of the names. It returns nil if there is none, or if
// that cannot be asked. It fails if that is the same machine under another name: not even --force deletes the mailbox itself.
func (d *discarding) holder(ctx context.Context, names ...mbox.Name) (*cyrusadmin.Client, error) {
	var server mbox.Server
	for _, name := range slices.Backward(names) {
		if e, _ := d.view.Get(name); e.State == mbox.Active && e.Location.Server() != d.server {
			server = e.Location.Server()
		}
	}
	if client, tried := d.holders[server]; tried || server == "" {
		return client, nil
	}
	client, err := d.dial(ctx, server)
	d.holders[server] = client
	if misnamed, ok := errors.AsType[*backends.MisnamedError](err); ok && d.view.CurrentName(misnamed.Got) == d.server {
		return nil, outcome.Refuse("%s and %s are the same server, so this is the mailbox itself and not a copy: see murderctl backend rename", server, d.server)
	} else if err != nil {
		d.doubts = append(d.doubts, fmt.Sprintf("%s cannot be asked (start or repair it first): %v", server, err))
	}
	return client, nil
}

// refuseKept turns the reason for which a copy is kept into a refusal.
func refuseKept(err error) error {
	if errors.Is(err, cyrussync.ErrKept) {
		return outcome.Refuse("%v", err)
	}
	return err
}
