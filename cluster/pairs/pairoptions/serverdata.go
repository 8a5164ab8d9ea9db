package pairoptions

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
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

// viaAgent is the call that an agent serves with forward.
func viaAgent[In, Out any](r hostcall.Request[In, Out]) service.Method[In, Out] {
	return service.Method[In, Out]{Name: string(r), Access: service.Coordinators}
}

// forward has an agent pass a coordinator's request on to sync-watch.
func forward[In, Out any](r hostcall.Request[In, Out], to hostcall.Client) service.Call {
	return viaAgent(r).Handle(func(ctx context.Context, _ identity.Member, in In) (Out, error) {
		return r.Call(ctx, to, in)
	})
}

func snapshots(ctx context.Context, h *service.Host, servers ...mbox.Server) []*report {
	return query(ctx, h, servers, func(ctx context.Context, r *report) {
		r.data, _ = viaAgent(serverdata.Read).Call(ctx, h, r.node, struct{}{})
		r.profile.Server = r.data.Server
	})
}

// ServerData returns a server's items, or nil if its agent does not report them. It runs on a coordinator.
func ServerData(ctx context.Context, h *service.Host, server mbox.Server) serverdata.Items {
	if r := reportOf(snapshots(ctx, h, server), server); r != nil {
		return r.data.Items
	}
	return nil
}

// MergeServerData gives a pair the same deny list and global Sieve scripts, if both hosts run an agent and sync-watch.
// It runs on a coordinator.
func MergeServerData(ctx context.Context, h *service.Host, active, replica mbox.Server) error {
	return merge(ctx, h, snapshots(ctx, h, active, replica), active, replica)
}

func (m *monitor) mergeAll(ctx context.Context) (found []admin.Finding) {
	v := m.host.State()
	reports := snapshots(ctx, m.host, pairedServers(v)...)
	for active, replica := range v.Replicas {
		if err := merge(ctx, m.host, reports, active, replica); err != nil {
			found = append(found, admin.Finding{Level: admin.LevelProblem, Kind: "options", Subject: string(active), Detail: err.Error(),
				Diagnosis: admin.Diagnose("not-copied", "The deny list and global Sieve scripts of "+string(active)+" are not copied",
					admin.Do("correct that error").See("docs/reference/replication.md#deny-list-and-global-sieve-scripts"))})
		}
	}
	return found
}

func merge(ctx context.Context, h *service.Host, reports []*report, active, replica mbox.Server) error {
	const failed = "cannot copy the cyr_deny entries and global Sieve scripts: %s: %v"
	a, r := reportOf(reports, active), reportOf(reports, replica)
	if a == nil || h.State().ClusterVersion() < fsm.Version8 { // until then, an operator can remove the replica's obsolete items
		return nil
	}
	ofActive := a.data.Agreed[string(replica)]
	if r == nil && ofActive.Generation > 0 && ofActive.Sum != a.data.Sum {
		return fmt.Errorf(failed, replica, "its agent or murder-sync-watch.service does not respond")
	} else if r == nil {
		return nil // the pair has never copied them, or nothing has changed since
	}

	ofReplica := r.data.Agreed[string(active)]
	equal := a.data.Sum != "" && a.data.Sum == r.data.Sum
	if equal && (a.data.Error != "" || ofActive == ofReplica && ofActive.Sum == a.data.Sum) { // too large to copy, or recorded
		return nil
	}
	for _, on := range []*report{a, r} {
		if on.data.Error != "" {
			return fmt.Errorf(failed, on.data.Server, on.data.Error)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, mergeLimit)
	defer cancel()
	u := serverdata.Update{Items: serverdata.Merge(a.data, r.data, ofActive, ofReplica), Generation: max(ofActive.Generation, ofReplica.Generation) + 1}
	partners := []mbox.Server{replica, active}
	for i, on := range []*report{a, r} { // the active server first, because a higher generation on the replica means a restore
		u.Sum, u.Partner = on.data.Sum, string(partners[i])
		if _, err := viaAgent(serverdata.Write).Call(ctx, h, on.node, u); err != nil {
			return fmt.Errorf(failed, on.data.Server, err)
		}
	}
	return nil
}
