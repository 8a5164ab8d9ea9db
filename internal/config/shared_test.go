package config

import (
	"slices"
	"strings"
	"testing"
)

func TestSharedRulesNameKeys(t *testing.T) {
	for _, r := range sharedRules {
		for _, key := range r.keys {
			path := strings.Split(key, ".")
			if _, ok := typeOf(path); !ok || len(path) > 2 {
				t.Errorf("%s cannot be compared", key)
			}
			if r.addressing && (r.private || isReloadable(path)) {
				t.Errorf("%s is published at startup, so it can be neither private nor reloadable", key)
			}
		}
	}
}

func TestSharedValues(t *testing.T) {
	for _, c := range []struct {
		role, key, a, b string
		equal           bool
	}{
		{Frontend, "namespace.defaultdomain", "Example.org", "example.org", true},
		{Frontend, "namespace.defaultdomain", "", "example.org", false},
		{Frontend, "socketmap.domains", "a.example,B.example", "b.example,a.example", true},
		{Frontend, "cluster.voters", "3", "5", true},
		{Coordinator, "cluster.voters", "3", "5", false},
		{Coordinator, "namespace.altnamespace", "true", "false", true},
		{Coordinator, "reconcile.every", "60m", "1h", true},
		{Coordinator, "mupdate.identities.be1.role", "admin", "backend", false},
		{Coordinator, "mupdate.identities.be1.password_file", "/a", "/b", true},
		{Agent, "cluster.timing", "lan", "wan", false},
	} {
		shared := func(value string) []Shared {
			cfg := Default(c.role)
			if err := cfg.Set(c.key, value); err != nil {
				t.Fatal(err)
			}
			return cfg.Shared()
		}
		if slices.Equal(shared(c.a), shared(c.b)) != c.equal {
			t.Errorf("%+v: wrong result", c)
		}
	}
}

// The example for coordinators has no [namespace].
func TestCoordinatorWithDefaultsStatesNoAddressing(t *testing.T) {
	if slices.ContainsFunc(Default(Coordinator).Shared(), func(s Shared) bool { return s.Addressing }) {
		t.Error("it would contradict frontends that have virtual domains")
	}
}
