package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
)

// serving returns a Config.Register that adds one call.
func serving(c service.Call) func(*service.Host, *backends.Registry) {
	return func(h *service.Host, _ *backends.Registry) {
		h.Register(service.Service{Name: "test", Calls: []service.Call{c}})
	}
}

// callLeader sends a request of any type, as another release might.
func callLeader[In any](ctx context.Context, n *Node, name string, in In) error {
	_, err := service.Method[In, json.RawMessage]{Name: name}.Leader(ctx, n.host, in)
	return err
}

// One registration gives a feature a task on every node, a leader task that follows the leader, calls and findings.
func TestRegisteredService(t *testing.T) {
	t.Parallel()
	open := service.Method[string, string]{Name: "open", Access: service.AnyMember}
	closed := service.Method[string, string]{Name: "closed", Access: service.Coordinators}
	fails := service.Method[service.None, service.None]{Name: "fails", Access: service.AnyMember}
	var running atomic.Int32
	leading := map[string]*atomic.Bool{"c1": {}, "c2": {}, "c3": {}, "f1": {}}
	r := newRig(t)
	r.configure = func(cfg *Config) {
		stableLeader(cfg)
		cfg.Register = func(h *service.Host, _ *backends.Registry) {
			who := func(_ context.Context, peer identity.Member, greeting string) (string, error) {
				_, err := h.Leading()
				return greeting + " " + peer.Node + " from " + h.ID, err
			}
			h.Register(service.Service{
				Name: "test",
				Calls: []service.Call{
					open.Handle(who),
					closed.Handle(who),
					fails.Handle(func(context.Context, identity.Member, service.None) (service.None, error) {
						return nil, errors.New("no luck")
					}),
				},
				Run: func(ctx context.Context) {
					running.Add(1)
					<-ctx.Done()
					running.Add(-1)
				},
				Lead: func(ctx context.Context, _ *lead.Term) {
					leading[h.ID].Store(true)
					<-ctx.Done()
					leading[h.ID].Store(false)
				},
				Findings: func() []admin.Finding {
					return []admin.Finding{{Level: admin.LevelProblem, Kind: "test", Subject: h.ID}}
				},
			})
		}
	}
	r.grow(3, 1)
	ctx := testContext(t)
	r.eventually("every node runs its task", func() bool { return running.Load() == 4 })
	r.eventually("the leader task runs", leading[r.waitLeader().cfg.NodeID].Load)

	leader := r.moveLead().cfg.NodeID
	r.eventually("only the new leader runs the leader task", func() bool {
		for id, leads := range leading {
			if leads.Load() != (id == leader) {
				return false
			}
		}
		return true
	})
	for id, n := range r.nodes {
		if got, err := open.Leader(ctx, n.host, "hello"); err != nil || got != "hello "+id+" from "+leader {
			t.Errorf("%s got %q, %v", id, got, err)
		}
		_, err := closed.Leader(ctx, n.host, "hello")
		if id == "f1" {
			wantRefusal(t, "a frontend's call", err, `only coordinators may do this (request "closed")`)
		} else if err != nil {
			t.Errorf("%s: %v", id, err)
		}
	}
	f1 := r.nodes["f1"]
	wantRefusal(t, "a request of the wrong type", callLeader(ctx, f1, "open", 7), "request:")
	wantRefusal(t, "a handler's error", callLeader(ctx, f1, "fails", service.None(nil)), "no luck")
	if found := r.nodes[leader].Findings(ctx); !slices.ContainsFunc(found, func(f admin.Finding) bool { return f.Kind == "test" && f.Subject == "f1" }) {
		t.Errorf("the frontend's finding is missing: %+v", found)
	}
	r.kill("f1")
	if n := running.Load(); n != 3 {
		t.Errorf("%d tasks run after one of four nodes has stopped", n)
	}
}
