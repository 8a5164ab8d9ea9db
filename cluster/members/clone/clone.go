// Package clone keeps a copy of a node, such as a cloned machine or a trial restore, from displacing the original.
//
// A copy has the original's ID and certificate. The rule is that the process that answers at the node's registered address
// keeps its place. A node whose old address is silent, or leads to the very same process, has moved. Two checks apply the rule:
//
//   - Every node checks itself before it starts raft or gossip, because two voters with one ID could elect two leaders. It
//     checks again while it has no leader, in case the original was unreachable at first.
//   - The leader checks every announced change of address, which also covers copies that run an older release.
package clone

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
)

// Error tells a copy why it must not run.
type Error struct {
	Node, DataDir string
	Original      string // the address at which the original answered
}

// Error names the ways out.
func (e *Error) Error() string {
	return fmt.Sprintf("node id %s is in use by a live node at %s, and %s is a copy of its data directory. "+
		"To add a node, choose another id, empty the directory and join. To move the node, stop it first and then copy its directory again",
		e.Node, e.Original, e.DataDir)
}

// ExitCode keeps systemd from restarting the copy, which would take over when the original next restarts.
func (e *Error) ExitCode() int { return outcome.ExitCorrupt }

var claimCall = service.Method[claim, verdict]{Name: "claim", Access: service.AnyMember}

// claim is a process's statement that it is the node of its certificate.
type claim struct {
	Address  string `json:"address"`
	Instance string `json:"instance"` // empty if the leader makes the claim on behalf of a node
}

type verdict struct {
	Registered string `json:"registered,omitempty"` // the node's address; only the leader sets it
	Original   string `json:"original,omitempty"`   // where another process answers as this node
}

// FindOriginal returns the address at which another process answers as this node, or "". addrs are the coordinators and the
// addresses that this node has had. It waits for unreachable ones only if no leader confirms this node's address.
func FindOriginal(ctx context.Context, port *transport.Port, node string, addrs []string) (original string) {
	addrs = slices.Compact(slices.Sorted(slices.Values(append([]string{port.Advertise}, addrs...))))
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, transport.DialLimit)
	defer cancel()
	verdicts := make(chan verdict, len(addrs))
	for _, addr := range addrs {
		probes.Go(func() { verdicts <- ask(ctx, port, node, addr) })
	}
	for range addrs {
		switch v := <-verdicts; {
		case v.Registered != "" && (v.Original != "" || v.Registered == port.Advertise):
			return v.Original
		case v.Original != "":
			original = v.Original
		}
	}
	return original
}

// ask makes this process's claim at one address. Errors mean that there is no verdict.
func ask(ctx context.Context, port *transport.Port, node, addr string) (v verdict) {
	_ = port.Probe(ctx, addr, func(l *transport.Link, peer string) {
		if peer != node && !l.Coordinator { // a learner that has got this address must not stop the node
			return
		}
		v, _ = claimCall.OnLink(ctx, l, claim{port.Advertise, port.Instance})
		if peer == node && l.Instance != port.Instance { // an older release does not know the call
			v.Original = addr
		}
	})
	return v
}
