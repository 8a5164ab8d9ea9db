package backends

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// newRegistry runs on a state machine without a cluster, in which be1 holds a mailbox.
func newRegistry(t *testing.T, version uint32) *Registry {
	m := fsm.New()
	h := &service.Host{ID: "c1", Role: identity.Coordinator, Log: slog.New(slog.DiscardHandler), Now: time.Now, State: m.View,
		Member: func() bool { return true }, Barrier: func(context.Context) (uint64, error) { return m.Index(), nil },
		Propose: func(_ context.Context, c fsm.Command) error {
			applied, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
			if err != nil {
				return err
			}
			return commit.Refused(applied.Results[0])
		}}
	for _, c := range []fsm.Command{fsm.SetClusterVersion{Version: version}, fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: "user.a", Location: "be1!p"}}} {
		if err := h.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	return New(h, nil, func(*fsm.View) bool { return false })
}

func errorOf[T any](_ T, err error) error { return err }

func TestRefusals(t *testing.T) {
	r, ctx := newRegistry(t, 4), t.Context()
	add := func(r *Registry, c admin.BackendChange) error {
		return errorOf(r.add(ctx, admin.BackendAddition{BackendChange: c}))
	}
	rename := func(from, to string) error {
		return errorOf(r.rename(ctx, admin.BackendRename{Old: from, New: to, Apply: true}))
	}
	if err := errors.Join(add(r, admin.BackendChange{Server: "was2"}), rename("was2", "be2")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		err  error
		want string
	}{
		{add(r, admin.BackendChange{Server: "BE2"}), "registered already"},
		{add(r, admin.BackendChange{Server: "was2"}), "--drop-name"},
		{add(r, admin.BackendChange{Server: "be3\nadmins: x"}), "not a servername"},
		{add(r, admin.BackendChange{Server: "be3!default"}), "not a servername"},
		{add(r, admin.BackendChange{Server: "be3", Host: new("be3:143")}), "--imap"},
		{add(r, admin.BackendChange{Server: "be3", LMTP: new(70000)}), "not a port"},
		{add(r, admin.BackendChange{Server: "be3", Trust: [][]byte{{1}}}), "cannot be read"},
		{errorOf(r.change(ctx, admin.BackendChange{Server: "typo", Drain: new(true)})), "no backend"},
		{errorOf(r.rotatePassword(ctx, admin.BackendRotation{Server: "be1"})), "second_password_file"},
		{errorOf(r.remove(ctx, admin.BackendRemoval{Server: "be1", Apply: true})), "holds 1 mailbox ("},
		{rename("be2", "be1"), "--merge"},
		{rename("be1", "be2"), "--merge"},
		{rename("be1", "was2"), "renamed to be2"},
	} {
		var e *admin.Error
		text := ""
		if errors.As(c.err, &e) {
			text = e.Hint
		}
		if c.err == nil || !strings.Contains(c.err.Error()+text, c.want) {
			t.Errorf("got %v, want %q", c.err, c.want)
		}
	}
}

// A backend in use keeps getting users when it is registered, and keeps its address and its entry when it is renamed.
func TestRegisterBackendInUse(t *testing.T) {
	r := newRegistry(t, 4)
	set := r.Open(Settings{Servers: map[mbox.Server]backend.Settings{"be1": {Weight: 5}}, Own: map[mbox.Server][]string{"be1": {"weight"}}}, backend.Config{})
	for _, name := range []string{"be1", "new"} {
		if _, err := r.add(t.Context(), admin.BackendAddition{BackendChange: admin.BackendChange{Server: name, Weight: new(2), LMTP: new(24)}}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.rename(t.Context(), admin.BackendRename{Old: "be1", New: "imap1", Apply: true}); err != nil {
		t.Fatal(err)
	}
	if got := set.Settings("imap1"); got.Host != "be1" || got.Weight != 5 || got.Port(backend.LMTP) != 24 || got.Drain {
		t.Errorf("%+v", got)
	}
	if all := set.All(); len(all) != 1 || all[0] != "imap1" || !set.Settings("new").Drain {
		t.Errorf("in use: %v; a pending backend must take no users", all)
	}
}

func TestParseMUPDATEServer(t *testing.T) {
	for typed, want := range map[string]string{"c.example": "c.example:3905", " c:4 ": "c:4", "c:4/tls": "c:4/tls", "2001:db8::1": "[2001:db8::1]:3905",
		"a b": "", "c:x": "", ":4": ""} {
		if got, err := parseMUPDATEServer(typed); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", typed, got, err)
		}
	}
}
