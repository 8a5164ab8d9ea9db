package clone

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
)

const (
	recheckInterval = 3 * time.Second
	// After its last attempt a copy is reported as a problem, and later as a notice: it has normally exited at once.
	problemFor = 10 * time.Minute
	noticeFor  = 24 * time.Hour
)

// Node is what a Guard needs beyond its host.
type Node struct {
	Port      *transport.Port
	HasLeader func() bool
	Peers     func() []string       // addresses of the coordinators
	Stop      func(original string) // ends this process, which is a copy
}

// Guard answers claims, checks changes of address and reports the copies that it has refused.
type Guard struct {
	host *service.Host
	node Node

	mu      sync.Mutex
	refused map[string]sighting // by node ID
}

type sighting struct {
	original, clone string
	at              time.Time
}

// New registers a guard as a service.
func New(h *service.Host, n Node) *Guard {
	g := &Guard{host: h, node: n, refused: make(map[string]sighting)}
	h.Register(service.Service{
		Name: "clone", Core: true, Run: g.watch, Findings: g.findings,
		Calls: []service.Call{claimCall.Handle(g.answer)},
	})
	return g
}

// watch repeats this node's own check while it has no leader or is not at its registered address.
func (g *Guard) watch(ctx context.Context) {
	for {
		select {
		case <-time.After(recheckInterval):
		case <-ctx.Done():
			return
		}
		addrs, v := g.node.Peers(), g.host.State()
		switch rec, ok := v.Node(g.host.ID); {
		case v.Index() == 0: // without a snapshot the map is empty until a leader commits the log
		case !ok, rec.Address == g.node.Port.Advertise && g.node.HasLeader(): // removed, or in its place
			continue
		default:
			addrs = append(addrs, rec.Address)
		}
		if original := FindOriginal(ctx, g.node.Port, g.host.ID, addrs); original != "" {
			g.node.Stop(original)
			return
		}
	}
}

func (g *Guard) answer(ctx context.Context, peer identity.Member, c claim) (v verdict, _ error) {
	if _, err := g.host.Leading(); err == nil {
		rec, _ := g.host.State().Node(peer.Node)
		v.Registered = rec.Address
	}
	switch {
	case peer.Node == g.host.ID && c.Instance != g.node.Port.Instance:
		v.Original = g.node.Port.Advertise
	case peer.Node != g.host.ID && v.Registered != "" && g.occupied(ctx, peer.Node, v.Registered, c):
		v.Original = v.Registered
	default:
		return v, nil
	}
	g.report(peer.Node, v.Original, c.Address)
	return v, nil
}

// CheckMove refuses a new address for a node while another process answers at its registered one, or another member at
// the new one.
func (g *Guard) CheckMove(ctx context.Context, node, address string) error {
	rec, ok := g.host.State().Node(node)
	if !ok || rec.Address == address {
		return nil
	}
	if g.occupied(ctx, node, rec.Address, claim{Address: address}) {
		g.report(node, rec.Address, address)
		return outcome.Refuse("node id %s is in use by a live node at %s: choose another id, or stop that node first", node, rec.Address)
	}
	for other := range g.host.State().Nodes {
		if other.Address != address {
			continue
		}
		if err := g.node.Port.CheckVacant(ctx, address, node); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return outcome.NotProposed("checking the old address of node %s: %v", node, err)
	}
	return nil
}

// occupied reports whether a process other than the claimant answers as a node at an address.
func (g *Guard) occupied(ctx context.Context, node, address string, c claim) (other bool) {
	ctx, cancel := context.WithTimeout(ctx, transport.DialLimit)
	defer cancel()
	_ = g.node.Port.Probe(ctx, address, func(l *transport.Link, peer string) {
		switch {
		case peer != node:
		case c.Instance != "":
			other = l.Instance != c.Instance
		default: // the claimant is known only by the address that it advertises
			s, err := service.CallStatus.OnLink(ctx, l, struct{}{})
			other = err != nil || s.Address != c.Address
		}
	})
	return other
}

func (g *Guard) report(node, original, clone string) {
	g.host.Log.Warn("refused a copy of a live node", "peer", node, "address", original, "copy", clone,
		"hint", "see docs/runbooks/recovery.md#a-node-was-cloned")
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refused[node] = sighting{original, clone, time.Now()}
}

func (g *Guard) findings() (list []admin.Finding) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.refused, func(_ string, s sighting) bool { return time.Since(s.at) > noticeFor })
	for _, node := range slices.Sorted(maps.Keys(g.refused)) {
		s := g.refused[node]
		f := admin.Finding{
			Level: admin.LevelProblem, Kind: "clone", Subject: node,
			Detail: fmt.Sprintf("node %s runs at %s; a copy of it at %s was refused %s ago", node, s.original, s.clone, time.Since(s.at).Round(time.Second)),
			Diagnosis: admin.Diagnose("refused", "Node "+node+" was cloned",
				admin.Do("stop murderd and empty its data directory").On("the copy")),
		}
		if time.Since(s.at) > problemFor {
			f.Level = admin.LevelNotice
		}
		list = append(list, f)
	}
	return list
}
