package recovery

import (
	"context"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// A return with Rejoin makes the old backend its successor's replica. Once a user's late mail is recovered, the copy there is
// brought to the successor's state. The successor's sync log has what changes meanwhile.

// prepareRejoin returns the users of both servers by their sortKey.
func (r *recovery) prepareRejoin(ctx context.Context) (map[string]mbox.Name, error) {
	if err := r.dropDeparted(ctx); err != nil {
		return nil, err
	}
	listed, _, err := pairjob.List(ctx, r.host, r.admin, r.Backend)
	if err != nil {
		return nil, err
	}
	v, roots := r.host.State(), r.roots(listed)
	r.served = map[mbox.Name][]mbox.Name{}
	for _, e := range pairjob.RecordsAt(v, v.Pair(r.Backend).Replacement()) {
		root := fsm.MoveRoot(e.Name)
		r.served[root], roots[sortKey(root)] = append(r.served[root], e.Name), root
	}
	return roots, r.addUnmappedFolders(ctx, v)
}

// addUnmappedFolders adds the successor's folders that the map lacks until the next reconciliation. The push of a restored
// backend removes those that are newer than its backup, and no sync log has them.
func (r *recovery) addUnmappedFolders(ctx context.Context, v *fsm.View) error {
	listed, _, err := pairjob.List(ctx, r.host, r.admin, v.Pair(r.Backend).Replacement())
	if err != nil {
		return err
	}

	for _, name := range listed {
		root := fsm.MoveRoot(name)
		_, mapped := v.Get(name)
		if !mapped && r.served[root] != nil && !v.InDeletedTree(name) {
			r.served[root] = append(r.served[root], name)
		}
	}
	return nil
}

// dropDeparted deletes the old backend's users who were renamed or deleted after the failover. It precedes all copying, because
// Cyrus refuses a unique ID that it has under another name. What stays is reported when its turn comes.
func (r *recovery) dropDeparted(ctx context.Context) error {
	w := r.newWorker()
	defer w.disconnect()
	for root := range r.listed {
		if _, err := w.dropFormerName(ctx, root); err != nil && !isRefusal(err) {
			return err
		}
		if _, mapped := r.host.State().Get(root); mapped || r.lost[root] != nil {
			continue
		}
		if err := w.recoverUser(ctx, root, errUnmapped); err != nil && !isRefusal(err) {
			return err
		}
	}
	return nil
}

// superseded reports whether the successor has had all mail of folders, whose root it now has under another name.
func (w *worker) superseded(ctx context.Context, folders []cyrusadmin.Folder) (bool, error) {
	successor := w.replacement()
	if w.host.State().Standby(successor) {
		return false, nil
	}
	p, err := w.pair(ctx, successor)
	if err != nil {
		return false, err
	}
	return p.Superseded(ctx, w.failover, folders)
}

// mirror makes the old backend's copy of a user equal to the successor's. recovered are its folders as they were before the recovery.
func (w *worker) mirror(ctx context.Context, p *cyrussync.Pair, root mbox.Name, recovered []cyrusadmin.Folder) error {
	w.mirroring.RLock()
	defer w.mirroring.RUnlock()
	sent, err := p.Mirror(ctx, w.failover, root, recovered, append(rescueFolders(w.host.State(), root), w.served[root]...))
	w.copied.Add(int64(sent.Messages))
	return blameEarlierName(ctx, p, err)
}

func (r *recovery) finishRejoin(ctx context.Context) error {
	v := r.host.State()
	successor := v.Pair(r.Backend).Partner
	if err := decide.RejoinObstacle(v, successor); err != nil {
		return err
	}
	if err := replication.ResetCounter(ctx, r.host, &r.admin, successor, r.Backend); err != nil {
		return err
	}
	if err := r.dropPostponed(ctx, successor); err != nil {
		return err
	}
	if err := pairjob.MarkRejoined(ctx, r.host, r.Backend, successor); err != nil {
		return err
	}
	r.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(r.Backend), Text: "made the replica of " + string(successor), By: r.task.Job.By})
	return nil
}
