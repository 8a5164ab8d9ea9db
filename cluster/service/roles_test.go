package service

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"murder/cluster/peer/identity"
	"murder/fsm"
)

func respond(context.Context, identity.Member, None) ([]int, error) { return []int{1}, nil }

// newHost is a coordinator with one agent. It has no links, so it panics if it calls that agent.
func newHost(t *testing.T, calls ...Call) *Host {
	m := fsm.New()
	var batch []fsm.Envelope
	for id, role := range map[string]fsm.Role{"c1": fsm.RoleCoordinator, "a1": fsm.RoleAgent} {
		node := fsm.Node{ID: id, Role: role, MaxCluster: fsm.MaxVersion}
		batch = append(batch, fsm.Envelope{Command: fsm.RegisterNode{Node: node}})
	}
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, batch)); err != nil {
		t.Fatal(err)
	}

	h := &Host{ID: "c1", Role: identity.Coordinator, Log: slog.New(slog.DiscardHandler), State: m.View,
		Member: func() bool { return true }}
	h.Register(Service{Calls: append(calls, Relay(h))})
	return h
}

func TestAccessLevels(t *testing.T) {
	for access, want := range map[Access][]string{
		Coordinators: {"coordinator"},
		Relayed:      {"coordinator", "relayed frontend"},
		Frontends:    {"coordinator", "frontend"},
		AnyMember:    {"coordinator", "frontend", "agent"},
		TokenHolders: {"coordinator", "stranger"},
	} {
		h := newHost(t, Method[None, []int]{Name: "x", Access: access}.Handle(respond))
		var served []string
		for _, role := range []identity.Role{identity.Coordinator, identity.Frontend, identity.Agent} {
			peer := identity.Member{Node: "n1", Role: role}
			if _, err := h.Serve(t.Context(), peer, "x", []byte("null")); err == nil {
				served = append(served, string(role))
			}
			if _, err := h.Serve(t.Context(), peer, callRelay.Name, []byte(`{"node":"c1","name":"x"}`)); err == nil {
				served = append(served, "relayed "+string(role))
			}
		}
		if _, err := h.ServeTokenHolder(t.Context(), "x", []byte("null")); err == nil {
			served = append(served, "stranger")
		}

		if !slices.Equal(served, want) {
			t.Errorf("level %d serves %q, want %q", access, served, want)
		}
	}
}

func TestAgentCannotRespondAsAFrontend(t *testing.T) {
	call := Method[None, []int]{Name: "x", Access: Relayed, NotToAgents: true}
	h := newHost(t, call.Handle(respond))
	if found := Survey(t.Context(), h, call, nil); len(found.Items) != 1 || len(found.Missing) > 0 {
		t.Errorf("got %+v", found)
	}
	for _, node := range []string{"a1", "unknown"} {
		if _, err := call.Call(t.Context(), h, h.Node(node), nil); err == nil {
			t.Errorf("%s was called", node)
		}

		request := []byte(`{"node":"` + node + `","name":"x"}`)
		_, err := h.Serve(t.Context(), identity.Member{Role: identity.Frontend}, callRelay.Name, request)
		if err == nil || errors.Is(err, ErrPanic) {
			t.Errorf("the call was relayed to %s: %v", node, err)
		}
	}
}

func TestPanicFailsOnlyItsCall(t *testing.T) {
	h := newHost(t, Method[[]int, int]{Name: "x", Access: AnyMember}.Handle(func(_ context.Context, _ identity.Member, in []int) (int, error) {
		return in[0], nil
	}))
	if _, err := h.Serve(t.Context(), identity.Member{}, "x", []byte("[]")); !errors.Is(err, ErrPanic) {
		t.Errorf("got %v", err)
	}
}
