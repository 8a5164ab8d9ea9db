package cluster

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// An empty backend that has signed on anywhere is known everywhere, until it has not been heard of for long.
func TestSignedOn(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	present := func(id string) []mbox.Server {
		return r.nodes[id].Backends().Names(backends.LoggedIn)
	}
	known := func(want ...mbox.Server) {
		t.Helper()
		r.eventually(fmt.Sprint(want), func() bool { return slices.Equal(present("c1"), want) && slices.Equal(present("f1"), want) })
	}
	r.nodes["f1"].Backends().RecordLogin("b1")
	known("b1")
	r.nodes["c1"].Backends().RecordLogin("b2")
	known("b1", "b2")
	before := r.nodes["c1"].State().Index()
	r.nodes["c1"].Backends().RecordLogin("b2")
	write(t, r.nodes["c1"], activate("user.a"))
	if after := r.nodes["c1"].State().Index(); after != before+1 {
		t.Errorf("%d entries for a backend that is known", after-before-1)
	}
	for _, id := range []string{"c1", "f1"} {
		r.jump(id, backends.LoginTTL+time.Hour)
	}
	known()
	r.nodes["c1"].Backends().RecordLogin("b2")
	known("b2")
	r.eventually("b1 is forgotten", func() bool {
		return len(r.nodes["c1"].State().Backends(0)) == 1
	})
}

// Every list of backends is a selection from the same sources.
func TestBackendSources(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.AuthorizedBackends = []mbox.Server{"authorized"} }
	r.grow(1, 1)
	f1 := r.nodes["f1"].Backends()
	configured := func(name mbox.Server) backends.Settings {
		return backends.Settings{Servers: map[mbox.Server]backend.Settings{name: {Host: "127.0.0.1"}}}
	}
	set := f1.Open(configured("configured"), backend.Config{})
	write(t, r.nodes["f1"], activate("user.a")) // on b1
	f1.RecordLogin("empty")
	for id, n := range r.nodes {
		r.eventually("the login reaches "+id, func() bool { return len(n.Backends().Names(backends.LoggedIn)) == 1 })
	}
	want := func(what string, got []mbox.Server, names ...mbox.Server) {
		t.Helper()
		if !slices.Equal(got, names) {
			t.Errorf("%s: got %v, want %v", what, got, names)
		}
	}
	want("only learners name the others", set.All(), "configured")
	r.nodes["c1"].Backends().SetAdmin(backends.AdminSettings{Named: []mbox.Server{"b1", "empty", "new"}})
	r.eventually("the coordinator's file reaches f1", func() bool { return !set.Settings("b1").Unknown })
	want("declared", set.Servers(), "configured", "empty")
	want("in use", set.All(), "b1", "configured", "empty")
	want("migration", f1.Names(backends.Authorized|backends.EverLoggedIn), "authorized", "empty")

	if err := f1.Reload(func() (backends.Settings, error) { return configured("new"), nil }); err != nil || set.Settings("new").Host != "127.0.0.1" {
		t.Errorf("reload: %v, %+v", err, set.Settings("new"))
	}
	unreadable := func() (backends.Settings, error) { return backends.Settings{}, errors.New("unreadable") }
	if f1.Reload(unreadable) == nil || r.nodes["c1"].Backends().Reload(unreadable) != nil {
		t.Error("only a frontend reads the settings, and reports the error")
	}
	want("after the reloads", set.Servers(), "empty", "new")

	expected := admin.BackendList{Missing: map[string]string{}, Backends: []admin.Backend{
		{Server: "b1", State: "unknown", Users: 1, Mailboxes: 1}, {Server: "empty", State: "unknown"}, {Server: "new", State: "unknown"}}}
	for _, id := range []string{"c1", "f1"} {
		got, err := r.nodes[id].Backends().List(testContext(t))
		for i := range got.Backends {
			got.Backends[i].Settings = nil
		}
		if err != nil || !reflect.DeepEqual(got, expected) {
			t.Errorf("list on %s: %+v, %v", id, got, err)
		}
	}
}
