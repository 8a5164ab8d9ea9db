package mailrestore

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/test/kit/pairstate"
)

// The host cannot write, so a restore that went further would panic.
func TestRecreationNeedsVersion8(t *testing.T) {
	m := fsm.New()
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: fsm.SetClusterVersion{Version: fsm.Version7}}})); err != nil {
		t.Fatal(err)
	}
	h := &service.Host{ID: "c1", Role: identity.Coordinator, Log: slog.New(slog.DiscardHandler), Now: time.Now, State: m.View,
		Member: func() bool { return true }, Barrier: func(context.Context) (uint64, error) { return m.Index(), nil }}
	s := new(Service)
	s.Register(h, Config{Backends: backends.New(h, nil, func(*fsm.View) bool { return false })})

	a := &account{task: &task{Service: s}}
	for what, restore := range map[string]func(context.Context) error{"an account": a.planRecreate, "a backend": a.restoreBackend} {
		if err := restore(t.Context()); err == nil || !strings.Contains(err.Error(), "need cluster version 8") {
			t.Errorf("the restore of %s: %v", what, err)
		}
	}
}

func TestBetterThan(t *testing.T) {
	plan := func(day, unsaved int) Report {
		return Report{Saved: time.Date(2027, 1, day, 0, 0, 0, 0, time.UTC), Accounts: 100, Unsaved: unsaved}
	}
	for why, c := range map[string]struct{ better, worse Report }{
		"newer":                           {plan(2, 0), plan(1, 0)},
		"newer, without the latest users": {plan(2, 3), plan(1, 0)},
		"the other has only a moved user": {plan(1, 1), plan(2, 99)},
		"the other has no backup":         {plan(1, 99), Report{}},
	} {
		if !c.better.betterThan(c.worse) || c.worse.betterThan(c.better) {
			t.Errorf("the wrong plan is chosen: %s", why)
		}
	}
}

func TestRefusalNamesTheServersRole(t *testing.T) {
	for want, state := range map[string]pairstate.Changes{
		"":                                    pairstate.Active,
		"a is fenced":                         pairstate.FailedOver,
		"a is a replica: name its backend, b": pairstate.Rejoined,
	} {
		pairstate.WantRefusal(t, "a restore to a", checkInService(state.Apply(t, fsm.Version8).State(), "a"), want)
	}
}
