package pairoptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/hostcall"
	"murder/internal/mbox"
	"murder/internal/serverdata"
)

const (
	mergeEvery = 3 * time.Second
	// mergeLimit keeps one pair from holding up the others. The next merge continues a long one.
	mergeLimit = 20 * time.Second
)

// forward has an agent pass a coordinator's request on to sync-watch.
func forward[In, Out any](r hostcall.Request[In, Out], to hostcall.Client) service.Call {
	return service.Handle(string(r), service.Coordinators, func(ctx context.Context, _ identity.Member, in In) (Out, error) {
		return r.Call(ctx, to, in)
	})
}

func snapshots(ctx context.Context, h *service.Host, q serverdata.Query, servers ...mbox.Server) []*report {
	return query(ctx, h, servers, func(ctx context.Context, r *report) {
		_ = h.Call(ctx, r.node.ID, r.node.Address, string(serverdata.Read), q, &r.data)
		r.profile.Server = r.data.Server
	})
}

// ServerData returns some of a server's items, if its agent reports them. It runs on a coordinator.
func ServerData(ctx context.Context, h *service.Host, server mbox.Server, q serverdata.Query) (items serverdata.Items, known bool) {
	if r := reportOf(snapshots(ctx, h, q, server), server); r != nil {
		return r.data.Items, r.data.Error == ""
	}
	return nil, false
}

// MergeServerData gives a pair the same deny list and global Sieve scripts, if both hosts run an agent and sync-watch.
// It runs on a coordinator.
func MergeServerData(ctx context.Context, h *service.Host, active, replica mbox.Server) error {
	return merge(ctx, h, snapshots(ctx, h, serverdata.Query{}, active, replica), active, replica)
}

// mergeAll includes servers that have failed over, which may have a change from their last seconds.
func (m *monitor) mergeAll(ctx context.Context) (found []admin.Finding) {
	v := m.host.State()
	var servers []mbox.Server // each active one, then its partner
	for b := range v.RegisteredBackends {
		if !b.Standby() {
			continue
		}
		if p := v.Pair(b.Name); p.State == fsm.PairReplica || p.Replaced() && v.Serving(p.Partner) == p.Partner {
			servers = append(servers, p.Partner, b.Name)
		}
	}

	reports := snapshots(ctx, m.host, serverdata.Query{}, servers...)
	for i := 0; i < len(servers); i += 2 {
		if err := merge(ctx, m.host, reports, servers[i], servers[i+1]); err != nil {
			found = append(found, admin.Finding{Level: admin.LevelProblem, Kind: "options", Subject: string(servers[i]), Detail: err.Error(),
				Diagnosis: admin.Diagnose("not-copied", "The deny list and global Sieve scripts of "+string(servers[i])+" are not copied",
					admin.Do("correct that, and restart murder-sync-watch.service").See("docs/reference/replication.md#deny-list-and-global-sieve-scripts"))})
		}
	}
	return found
}

func merge(ctx context.Context, h *service.Host, reports []*report, active, replica mbox.Server) error {
	a, r := reportOf(reports, active), reportOf(reports, replica)
	if a == nil || r == nil {
		return nil
	}
	ofActive, ofReplica := a.data.Agreed[string(replica)], r.data.Agreed[string(active)]
	equal := a.data.Error == "" && a.data.Sum == r.data.Sum
	settled := equal && ofActive.Sum == a.data.Sum && ofReplica.Sum == r.data.Sum && ofActive.Generation == ofReplica.Generation
	if settled || ofReplica.Generation == 0 && h.State().Pair(replica).Replaced() { // that one's data may be months old
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, mergeLimit)
	defer cancel()
	call := func(on *report, name string, in any, out *serverdata.Snapshot) error {
		err := h.Call(ctx, on.node.ID, on.node.Address, name, in, out)
		if out.Error != "" {
			err = errors.New(out.Error)
		}
		if err != nil {
			return fmt.Errorf("cannot copy the cyr_deny entries and global Sieve scripts: %s: %w", on.profile.Server, err)
		}
		return nil
	}
	var ours, theirs serverdata.Snapshot
	err := cmp.Or(call(a, string(serverdata.Read), serverdata.Query{Partner: string(replica)}, &ours),
		call(r, string(serverdata.Read), serverdata.Query{Partner: string(active)}, &theirs))
	if err != nil && equal {
		return nil // too large to copy, but equal
	} else if err != nil {
		return err
	}

	// The active server comes first: it must have recorded an item before the replica gets it, or a removal could be undone.
	u := serverdata.Merge(ours.Items, theirs.Items, ours.Agreed[string(replica)], theirs.Agreed[string(active)])
	u.Partner = string(replica)
	if err := call(a, string(serverdata.Write), u, &ours); err != nil {
		return err
	}
	u.Sum, u.Partner, u.Removed = theirs.Sum, string(active), nil
	return call(r, string(serverdata.Write), u, &theirs)
}
