package backends

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

func propose(t *testing.T, r *Registry, commands ...fsm.Command) {
	t.Helper()
	for _, c := range commands {
		if err := r.host.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnknownServerGetsNoConnection(t *testing.T) {
	const name = "127.0.0.1"
	r, ctx := newRegistry(t, fsm.Version7), t.Context()
	propose(t, r, fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: "user.b", Location: name + "!p"}},
		fsm.SetSetting{Key: fsm.SettingBackend + name, Value: "99999999999"})
	errDialled, dials := errors.New("dialled"), 0
	set := r.Open(Settings{}, backend.Config{Dial: func(context.Context, string) (net.Conn, error) {
		dials++
		return nil, errDialled
	}})

	for _, err := range []error{
		errorOf(r.change(ctx, admin.BackendChange{Server: name, Drain: new(true)})),
		errorOf(r.rename(ctx, admin.BackendRename{Old: name, New: "other", Apply: true})),
	} {
		if err == nil || !strings.Contains(err.Error(), "would register it") {
			t.Errorf("a change of an unknown server: %v", err)
		}
	}
	for _, svc := range services {
		set.Probe(ctx, name, svc)
		if _, err := set.Dial(ctx, name, svc); !errors.Is(err, backend.ErrUnknown) || !errors.Is(err, backend.ErrDown) {
			t.Errorf("%s: %v", svc, err)
		}
	}
	if targets := slices.Concat(set.All(), set.Servers()); dials > 0 || len(targets) > 0 || !set.Settings(name).Drain {
		t.Errorf("%d connections; targets for XFER and new users: %v", dials, targets)
	}

	propose(t, r, fsm.SetSetting{Key: fsm.SettingConfigured + "c2", Value: name})
	if _, err := set.Dial(ctx, name, backend.IMAP); !errors.Is(err, errDialled) {
		t.Errorf("once a coordinator names it: %v", err)
	}
}

func TestWithdraw(t *testing.T) {
	r := newRegistry(t, fsm.Version6)
	r.host.Leader = func() string { return "c1" }
	r.Open(Settings{}, backend.Config{})
	withdraw := func(apply bool) error {
		return errorOf(r.withdraw(t.Context(), admin.BackendRemoval{Server: "BE1", Apply: apply}))
	}
	wantInherited := func(want bool) {
		t.Helper()
		if found := r.inheritedFindings(); (len(found) == 1) != want || r.lookup("be1").Unknown == want {
			t.Fatalf("inherited is not %v: %+v", want, found)
		}
	}

	propose(t, r, fsm.SetClusterVersion{Version: fsm.Version7})
	if err := withdraw(false); err != nil {
		t.Fatal(err)
	}
	wantInherited(true)
	if _, err := r.Admin(ReachFenced).Settings("be1"); !errors.Is(err, ErrNotNamed) {
		t.Errorf("the administrator's login at an inherited server: %v", err)
	}

	if err := errors.Join(withdraw(true), withdraw(true)); err != nil {
		t.Fatal(err)
	}
	wantInherited(false)
}

func TestAnnouncementsReplaceThoseOfRemovedCoordinators(t *testing.T) {
	r := newRegistry(t, fsm.Version7)
	propose(t, r, fsm.RegisterNode{Node: fsm.Node{ID: "c1", Role: fsm.RoleCoordinator, MaxCluster: fsm.Version7}})
	next := func() (fsm.SetSetting, bool) { return nextAnnouncement(r.host.State(), "c1", []mbox.Server{"kept"}) }

	propose(t, r, fsm.SetSetting{Key: fsm.SettingConfigured + "c0", Value: "gone kept"})
	for range 2 {
		change, _ := next()
		propose(t, r, change)
		if !r.host.State().Approved("kept") {
			t.Errorf("%v has interrupted its service", change)
		}
	}
	if _, due := next(); due || r.host.State().Approved("gone") {
		t.Error("the removed coordinator's list is still there")
	}
}
