package imap

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/internal/mbox"
	"murder/internal/placement"
)

func TestPlacement(t *testing.T) {
	for _, test := range []struct {
		place placement.Config
		want  map[mbox.Server][2]int // how often first of 200: from, to
	}{
		{placement.Config{Policy: placement.LeastMailboxes}, map[mbox.Server][2]int{"b1": {200, 200}}},
		{placement.Config{Policy: placement.RoundRobin}, map[mbox.Server][2]int{"b1": {100, 100}}},
		{placement.Config{Policy: placement.Random}, map[mbox.Server][2]int{"b1": {50, 150}}},
		{placement.Config{Policy: placement.Weighted, Weight: weights(map[mbox.Server]int{"b1": 9})}, map[mbox.Server][2]int{"b1": {150, 199}, "b2": {1, 50}}},
		{placement.Config{Policy: placement.Weighted, Weight: weights(map[mbox.Server]int{"b1": 0})}, map[mbox.Server][2]int{"b2": {200, 200}}},
		{placement.Config{Policy: placement.FreeSpace}, map[mbox.Server][2]int{"b1": {200, 200}}},
		{placement.Config{Policy: placement.FreePercent}, map[mbox.Server][2]int{"b2": {200, 200}}},
		{placement.Config{Policy: placement.FreePercentRand}, map[mbox.Server][2]int{"b2": {150, 199}}},
		{placement.Config{Policy: placement.FreePercentDelta}, map[mbox.Server][2]int{"b1": {0, 20}, "b2": {180, 200}}},
		{placement.Config{Policy: placement.Random, FullAt: 80}, map[mbox.Server][2]int{"b2": {200, 200}}},
		{placement.Config{Policy: placement.Random, FullAt: 5}, map[mbox.Server][2]int{"b1": {50, 150}}}, // all are full
		{placement.Config{Policy: placement.FreePercent, Rules: []placement.Rule{{Domain: "example.com", Servers: []mbox.Server{"b2"}}, {Match: regexp.MustCompile(`^user\.n`), Servers: []mbox.Server{"b1"}}}},
			map[mbox.Server][2]int{"b1": {200, 200}}},
		{placement.Config{Policy: placement.Explicit, Rules: []placement.Rule{{Servers: []mbox.Server{"b1"}}}}, map[mbox.Server][2]int{"b1": {200, 200}}},
		{placement.Config{Policy: placement.Random, Accept: func(s mbox.Server) bool { return s != "b2" }}, map[mbox.Server][2]int{"b1": {200, 200}}},
		{placement.Config{Servers: []mbox.Server{"b2"}}, map[mbox.Server][2]int{"b2": {200, 200}}},
	} {
		r := newRig(t, func(c *Config) { c.Placement = test.place })
		r.srv.place.learn("b1", placement.Space{Free: 1000, Total: 10000})
		r.srv.place.learn("b2", placement.Space{Free: 900, Total: 1000})
		eventually(t, "the follower knows both", func() bool { return len(r.srv.follow.population()) == 2 })
		count := map[mbox.Server]int{}
		for range 200 {
			count[r.srv.place.order(r.srv, "user.new")[0]]++
		}
		for server, want := range test.want {
			if n := count[server]; n < want[0] || n > want[1] {
				t.Errorf("%+v: %s was first %d times, want %v", test.place, server, n, want)
			}
		}
	}
}

// 44: a backend that drains gets no new users, however they are placed; one that is down neither.
func TestDrainingGetsNobody(t *testing.T) {
	for _, policy := range slices.DeleteFunc(slices.Clone(placement.Policies), func(p placement.Policy) bool { return p == placement.Explicit }) {
		draining := func(server mbox.Server) bool { return server != "b2" }
		r := newRig(t, func(c *Config) { c.Placement = placement.Config{Policy: policy, Accept: draining} })
		d := r.login("A", "cyrus")
		for i := range 20 {
			d.send(fmt.Sprintf("x CREATE user/n%d", i))
			if got := d.until("x"); !strings.HasPrefix(got[0], "x OK") {
				t.Fatalf("%s: %q", policy, got)
			}
		}
		if r.stubs["b2"].saw(": CREATE") {
			t.Errorf("%s: a draining backend got a user", policy)
		}
		r.stubs["b1"].stop()
		d.send("x CREATE user/other")
		d.expect("x NO [UNAVAILABLE] ...")
	}
	r := newRig(t, func(c *Config) { c.Placement = placement.Config{Policy: placement.RoundRobin} })
	r.stubs["b1"].stop()
	d := r.login("A", "cyrus")
	for i := range 4 {
		d.send(fmt.Sprintf("x CREATE user/n%d", i))
		if got := d.until("x"); !strings.HasPrefix(got[0], "x OK") {
			t.Fatalf("%q", got)
		}
	}
}

// Where only the administrator decides, he is asked to.
func TestExplicitPlacement(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Placement.Policy = placement.Explicit })
	d := r.login("A", "cyrus")
	d.send("x CREATE user/new")
	d.expect("x NO [CANNOT] Specify the server...")
	d.send("x CREATE user/new b2")
	d.expect("x OK ...")
	d.send("x CREATE user/new/folder")
	d.expect("x OK ...")
}

// Free space comes from the backends when a mailbox is placed.
func TestFreeSpace(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Placement.Policy = placement.FreeSpace; c.ProbeInterval = 10 * time.Millisecond })
	r.stubs["b2"].mu.Lock()
	r.stubs["b2"].free = "5000;9000"
	r.stubs["b2"].mu.Unlock()
	eventually(t, "free space is known", func() bool {
		r.srv.place.order(r.srv, "user.new")
		return r.srv.place.of("b2") == placement.Space{Free: 5000, Total: 9000}
	})
}

// A new user gets one INBOX, wherever and however often he logs in, and an administrator none.
func TestAutocreate(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Autocreate = true; c.Placement.Servers = []mbox.Server{"b2"} })
	for i := range 3 {
		d := r.login(fmt.Sprint("d", i), "denied")
		d.send(`a LIST "" "*"`)
		if lines := d.until("a"); !slices.Contains(lines, `* LIST (\HasNoChildren) "/" INBOX`) && i > 0 {
			t.Errorf("%q", lines)
		}
		r.login(fmt.Sprint("c", i), "cyrus")
	}
	if e, ok := r.dir.View().Get("user.denied"); !ok || e.Location.Server() != "b2" {
		t.Errorf("%+v", e)
	}
	if _, ok := r.dir.View().Get("user.cyrus"); ok {
		t.Error("the administrator has an INBOX")
	}
	n := 0
	for _, seen := range r.stubs["b2"].commands() {
		if seen == ": CREATE user/denied" {
			n++
		}
	}
	if n != 1 {
		t.Errorf("created %d times", n)
	}
}

// An administrator may have mistyped a user: only one whom a source knows gets an INBOX then. Web mail has let its user in.
func TestAutocreateForOthers(t *testing.T) {
	source := auth.Chain(auth.Named{Name: "file", Source: accounts()})
	r := newRig(t, func(c *Config) {
		c.Autocreate, c.Placement.Servers = true, []mbox.Server{"b2"}
		c.Auth = auth.NewMechanisms(auth.Config{Source: source, Rights: auth.Rights{Proxies: []string{"carol"}}, Pause: -1, Separator: "*"})
	})
	for name, want := range map[string]bool{"dvae*cyrus": false, "denied*cyrus": true, "fresh*carol": true} {
		user, _, _ := strings.Cut(name, "*")
		r.login(user, name)
		if _, ok := r.dir.View().Get(mbox.Name("user." + user)); ok != want {
			t.Errorf("%s has an INBOX: %v", user, ok)
		}
	}
}

// weights gives 1 to the backends that it does not list.
func weights(list map[mbox.Server]int) func(mbox.Server) int {
	return func(server mbox.Server) int {
		if weight, ok := list[server]; ok {
			return weight
		}
		return 1
	}
}
