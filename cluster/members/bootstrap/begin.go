// Package bootstrap lets nodes that are all configured alike make a cluster or join the one that is there, for
// automation that cannot carry tokens around. A node that is a member only answers.
//
// Every node asks all the coordinators. Where one is a member it hands out a token, and the node joins as
// with any other. Only when every coordinator says that it has no cluster and expects the same set, the one
// with the smallest id begins; who cannot be reached could be a member, so a missing answer means to wait.
// Frontends and agents never begin.
//
// A cluster is begun once. When all coordinators come up with empty disks, because a volume is not mounted, say, the
// frontends and agents still know that there was one, and tell them (remind.go).
//
// Both ends prove that they know the secret, for this connection: nobody in between can pass it on, and the
// secret itself never travels.
package bootstrap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
)

// Config is the same for all nodes, except that only coordinators should have Secret.
type Config struct {
	Expect int      // how many coordinators; 0 if this is not wanted
	Peers  []string // the cluster addresses of all of them

	Secret         []byte // admits every role
	FrontendSecret []byte // admits only frontends and agents; nil if there is none
}

const (
	pause     = 500 * time.Millisecond
	joinPause = 5 * time.Second // after a join that was refused
	hearing   = 5 * time.Second // for members that know of a cluster, before one is begun
	minSecret = 16              // octets
)

// Check says what is wrong with a configuration for a node that others reach at an address.
func (c *Config) Check(role identity.Role, own string) error {
	switch {
	case c.Expect == 0 && len(c.Peers) == 0:
		return nil
	case len(c.secretFor(role)) < minSecret:
		return fmt.Errorf("bootstrap secret: %d bytes are too few, want at least %d", len(c.secretFor(role)), minSecret)
	case c.FrontendSecret != nil && len(c.FrontendSecret) < minSecret:
		return fmt.Errorf("bootstrap secret for frontends: %d bytes are too few, want at least %d", len(c.FrontendSecret), minSecret)
	case bytes.Equal(c.Secret, c.FrontendSecret):
		return errors.New("bootstrap_secret_file and bootstrap_frontend_secret_file hold the same secret, so a frontend could join as a coordinator: generate one for each")
	case c.Expect != len(c.Peers):
		return fmt.Errorf("bootstrap_expect is %d but bootstrap_peers lists %d coordinators: list all of them, including this one", c.Expect, len(c.Peers))
	case role.Member() == identity.Coordinator && !slices.Contains(c.Peers, own):
		return fmt.Errorf("bootstrap_peers (%s) does not list this coordinator's own address %s", strings.Join(c.Peers, ", "), own)
	}
	return nil
}

// secretFor returns the secret with which a node signs its requests.
func (c *Config) secretFor(role identity.Role) []byte {
	if isFrontendOrAgent(role) && c.FrontendSecret != nil {
		return c.FrontendSecret
	}
	return c.Secret
}

func isFrontendOrAgent(role identity.Role) bool {
	return role == identity.Frontend || role == identity.Agent
}

// Node is one that bootstraps, or answers those that do.
type Node struct {
	Config
	ID   string
	Role identity.Role
	Port *transport.Port
	Log  *slog.Logger

	Member func() bool
	Init   func(context.Context) error // makes a cluster
	Join   func(ctx context.Context, token string) error
	// Token lets a node with this role join.
	Token func(context.Context, identity.Role) (string, error)
	// Evicted reports whether this node's cluster has the given ID, and has removed a node automatically.
	Evicted func(ctx context.Context, cluster, node string) bool

	waiting    atomic.Pointer[string]
	reminded   atomic.Pointer[string] // of which cluster, and by whom
	reminding  atomic.Bool
	agreed     time.Time // since when this node might begin
	lostRounds int       // see confirmLoss
}

// Waiting says what a node that bootstraps waits for, "" if it does not.
func (n *Node) Waiting() string {
	if why := n.waiting.Load(); why != nil {
		return *why
	}
	return ""
}

// Run works until this node is a member.
func (n *Node) Run(ctx context.Context) {
	if n.Expect == 0 {
		return
	}
	for !n.Member() {
		next := pause
		act, why := n.decide(ctx)
		if act != nil {
			if err := act(ctx); err != nil {
				why, next = err.Error(), joinPause
			}
		}
		if old := n.waiting.Swap(&why); why != "" && !n.Member() && (old == nil || *old != why) {
			n.Log.Info("no cluster yet", "detail", why)
		}
		select {
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
	}
	n.waiting.Store(nil)
}

// decide asks everybody and returns what to do, or why there is nothing to be done yet.
func (n *Node) decide(ctx context.Context) (act func(context.Context) error, why string) {
	replies, silent := n.askAll(ctx, "")
	for _, r := range replies {
		if r.Token != "" {
			return func(ctx context.Context) error { return n.Join(ctx, r.Token) }, "joining"
		}
	}
	act, why = n.mayBegin(replies, silent)
	switch {
	case act == nil:
		n.agreed = time.Time{}
	case n.agreed.IsZero():
		n.agreed = time.Now()
	}
	if act != nil && time.Since(n.agreed) < hearing {
		return nil, "all coordinators are present; checking whether a cluster already exists"
	}
	return act, why
}

// mayBegin decides whether this node begins the cluster.
func (n *Node) mayBegin(replies []reply, silent []string) (act func(context.Context) error, why string) {
	if n.confirmLoss(replies, silent) {
		return nil, n.lost(replies)
	}
	first := n.ID
	ids := []string{first}
	for _, r := range replies {
		switch {
		case r.Member && n.Role.Member() == identity.Coordinator && !slices.Contains(r.Peers, n.Port.Advertise):
			return nil, fmt.Sprintf("node %s already has a cluster, and its bootstrap_peers (%s) do not list this coordinator, %s: add it there and restart that node, or run murderctl cluster token create there and murderctl cluster join here",
				r.Node, strings.Join(r.Peers, ", "), n.Port.Advertise)
		case r.Member && r.Why != "":
			return nil, fmt.Sprintf("node %s already has a cluster, and cannot admit this node: %s", r.Node, r.Why)
		case r.Member:
			return nil, fmt.Sprintf("node %s already has a cluster, but no leader to admit this node", r.Node)
		case !sameSet(r.Peers, n.Peers):
			return nil, fmt.Sprintf("node %s expects the coordinators %s, but this node expects %s: give both the same bootstrap_peers",
				r.Node, strings.Join(r.Peers, ", "), strings.Join(n.Peers, ", "))
		case slices.Contains(ids, r.Node):
			return nil, fmt.Sprintf("two coordinators have the id %s: give each a unique node.id", r.Node)
		}
		ids = append(ids, r.Node)
		first = min(first, r.Node)
	}
	switch {
	case len(silent) > 0:
		return nil, "waiting for " + strings.Join(silent, ", ")
	case n.lost(replies) != "":
		return nil, "another node is a member of a cluster; checking whether a coordinator has its data"
	case n.Role.Member() != identity.Coordinator:
		return nil, "waiting for the coordinators to create a cluster"
	case first != n.ID:
		return nil, fmt.Sprintf("waiting for node %s to create the cluster", first)
	}
	return n.Init, "creating the cluster"
}

func sameSet(a, b []string) bool {
	a, b = slices.Clone(a), slices.Clone(b)
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(a, b)
}
