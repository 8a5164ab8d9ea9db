package backends

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"murder/cluster/consensus/lead"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// A server that has had a replica may still be configured for it, with a log of deletions that a sync_client replays whenever
// it starts. No command of Cyrus shows that. So the cluster remembers each pair, also after the registry has forgotten it.

const maxPairs = 400 // so that they fit into a setting; the oldest are dropped

type pair struct {
	From mbox.Server `json:"from"`
	To   mbox.Server `json:"to"`
	// FailedOver is when To last replaced From, in Unix seconds.
	FailedOver int64 `json:"failed_over,omitempty"`
	// Cleared is set once an operator has confirmed that From has no replication settings and no log for To.
	Cleared bool `json:"cleared,omitempty"`
	// Waived equals FailedOver once an operator has said that To needs no replica.
	Waived int64 `json:"waived,omitempty"`
}

// pairs returns the stored pairs and those of the registry, by their current names.
func pairs(v *fsm.View) (list []pair) {
	_ = json.Unmarshal([]byte(v.Setting(fsm.SettingPairs)), &list) // the text is empty, or from updatePairs
	for i, p := range list {
		list[i].From, list[i].To = v.CurrentName(p.From), v.CurrentName(p.To)
	}
	for b := range v.RegisteredBackends {
		role := v.Pair(b.Name)
		if role.State == fsm.PairReplica {
			list = withPair(list, role.Partner, b.Name, func(p *pair) { p.Cleared = false })
		}
		if role.Replacement() != "" {
			list = withPair(list, b.Name, role.Partner, func(p *pair) { p.FailedOver = b.FencedAt })
		}
	}
	return list
}

func withPair(list []pair, from, to mbox.Server, change func(*pair)) []pair {
	i := slices.IndexFunc(list, func(p pair) bool { return p.From == from && p.To == to })
	if i < 0 {
		i, list = len(list), append(list, pair{From: from, To: to})
	}
	change(&list[i])
	return list
}

// updatePairs stores the pairs, after an optional change.
func (r *Registry) updatePairs(ctx context.Context, change func([]pair) []pair) error {
	return retry(func() error {
		v := r.host.State()
		list, index := pairs(v), fsm.IfAbsent
		if change != nil {
			list = change(list)
		}
		value, err := json.Marshal(list[max(0, len(list)-maxPairs):])
		if err != nil || len(list) == 0 || string(value) == v.Setting(fsm.SettingPairs) {
			return err
		}
		for s := range v.Settings {
			if s.Key == fsm.SettingPairs {
				index = s.Index
			}
		}
		return r.host.Propose(ctx, fsm.SetSetting{Key: fsm.SettingPairs, Value: string(value), IfIndex: index})
	})
}

// recordPairs is the leader's task. It sees the pairs of earlier releases, and those that a failover or a switchover changes.
func (r *Registry) recordPairs(ctx context.Context, _ *lead.Term) {
	for tick := time.Tick(time.Second); ; {
		if err := r.updatePairs(ctx, nil); err != nil && ctx.Err() == nil {
			r.host.Log.Debug("the replication pairs were not stored", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

// RememberPairs stores the pairs now. It precedes a change of the registry that erases a failover, which recordPairs may not have seen.
func (a Admin) RememberPairs(ctx context.Context) error { return a.r.updatePairs(ctx, nil) }

// RememberReplication records that a backend replicates to another.
func (a Admin) RememberReplication(ctx context.Context, from, to mbox.Server) error {
	return a.r.updatePairs(ctx, func(list []pair) []pair { return withPair(list, from, to, func(p *pair) { p.Cleared = false }) })
}

// ClearReplication records an operator's word that a backend no longer replicates to another, and has no log for it.
func (a Admin) ClearReplication(ctx context.Context, from, to mbox.Server) error {
	return a.r.updatePairs(ctx, func(list []pair) []pair { return withPair(list, from, to, func(p *pair) { p.Cleared = true }) })
}

// HasHadReplica reports whether a server, or one that it has replaced in a failover, has ever replicated to another.
func HasHadReplica(v *fsm.View, server mbox.Server) bool {
	return slices.ContainsFunc(pairs(v), func(p pair) bool { return p.From == server || p.To == server && p.FailedOver > 0 })
}

// FormerPrimaries returns the servers that have replicated to a backend: those that may still have a log for it, and the others.
func FormerPrimaries(v *fsm.View, server mbox.Server) (logging, cleared []mbox.Server) {
	for _, p := range pairs(v) {
		if p.To == server && p.Cleared {
			cleared = append(cleared, p.From)
		} else if p.To == server {
			logging = append(logging, p.From)
		}
	}
	return logging, cleared
}

// Site returns what cyrussync.Delete must know about the cluster. Each has a Probe of its own, which reuses its results.
func (a Admin) Site() cyrussync.Site {
	h := a.r.host
	return cyrussync.Site{Dialer: a, Guard: a.guard, Peers: a.peers, Lost: a.lost, Served: a.served, Log: h.Log, FlushDisks: a.r.Disks.Flush,
		Probe: &cyrussync.Probe{Owner: fmt.Sprint(h.ID, " ", a.reach)}}
}

func (a Admin) guard(ctx context.Context, name mbox.Name, at mbox.Server) error {
	if _, err := a.r.host.Barrier(ctx); err != nil {
		return err
	}
	v := a.r.host.State()
	if e, _ := v.Get(name); e.Location.Server() == v.CurrentName(at) || e.Transfer {
		return fmt.Errorf("%w: the map has %s on %s, or in transfer", cyrussync.ErrKept, name, at)
	}
	return nil
}

func (a Admin) lost(root mbox.Name, at mbox.Server) (name mbox.Name) {
	v := a.r.host.State()
	mbox.Subtree(v, root, func(e mbox.Entry) bool {
		if e.Missing && e.Location.Server() == v.CurrentName(at) && fsm.MoveRoot(e.Name) == root {
			name = e.Name
		}
		return name == ""
	})
	return name
}

func (a Admin) served(root mbox.Name, at mbox.Server) (names []mbox.Name) {
	v := a.r.host.State()
	mbox.Subtree(v, root, func(e mbox.Entry) bool {
		if e.State == mbox.Active && e.Location.Server() == v.CurrentName(at) && fsm.MoveRoot(e.Name) == root {
			names = append(names, e.Name)
		}
		return root.IsInbox() // a shared mailbox is a root of its own
	})
	return names
}

func (a Admin) peers(server mbox.Server) (peers cyrussync.Peers) {
	v, named := a.r.host.State(), a.Named()
	server = v.CurrentName(server)
	self := v.Pair(server)
	failedOver, _ := v.Repaired(server)
	for _, p := range pairs(v) {
		if p.From == server || p.To == server {
			failedOver = max(failedOver, p.FailedOver)
		}
		switch {
		case p.From != server || v.Fenced(p.To) || !slices.Contains(named, p.To):
		case self.State == fsm.PairActive && self.Partner == p.To:
			peers.Replica = p.To
		case !p.Cleared:
			peers.Former = append(peers.Former, p.To)
		}
	}
	// A replica that was configured like its backend may replicate back.
	if p := self.Primary(); p != "" && !v.Fenced(p) && slices.Contains(named, p) && !slices.Contains(peers.Former, p) {
		peers.Former = append(peers.Former, p)
	}
	peers.IsReplica = self.State == fsm.PairReplica
	if failedOver > 0 {
		peers.FailedOver = time.Unix(failedOver+1, 0) // not before the real time
	}
	return peers
}
