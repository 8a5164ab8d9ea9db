package names

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"murder/internal/mbox"
)

func TestResolve(t *testing.T) {
	ns := mbox.Namespace{Virtual: true, DefaultDomain: "example.org"}
	existing := []mbox.Name{"a.test!user.k", "a.test!user.user^k", "a.test!user.k.doe", "a.test!user.user^k^doe",
		"team", "user.team", "user.bob", "a.test!v1.0", "a.test!v1^0", "v1.0", "v1^0"}
	for typed, want := range map[string]string{
		"user.k@a.test":     "write user/k@a.test for the user k@a.test, or user/user.k@a.test for the user user.k@a.test",
		"user.k.doe@a.test": "user/k/doe@a.test for the folder of k@a.test",
		"team":              "write /team for the shared mailbox, or user/team for the user team",
		"v1.0@a.test":       "or /v1.0@a.test",

		"k@a.test": "[a.test!user.k]", "a.test!user.k": "[a.test!user.k]", "user.bob@example.org": "[user.bob]",
		"/team": "[team]", "user.team": "[user.team]", "v1.0": "[v1.0]", "team/": "[] <nil>", "/user/bob": "[] <nil>",
	} {
		name, err := Resolve(ns, typed, func(name mbox.Name) bool { return slices.Contains(existing, name) })
		if got := fmt.Sprintf("[%s] %v", name, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", typed, got, want)
		}
	}
}

func TestOfferedSpellingsHaveOneReading(t *testing.T) {
	ns, r := mbox.Namespace{Virtual: true}, rand.New(rand.NewPCG(1, 2))
	levels := []string{"user", "User", "k", "K", "user^k", "R&-D", "&APw-", "u&Awg-", "a b"}
	possible := func(name mbox.Name) bool { return !strings.ContainsAny(string(name), "/@") }
	for range 2000 {
		var parts []string
		for range 1 + r.IntN(3) {
			parts = append(parts, levels[r.IntN(len(levels))])
		}
		name := mbox.Name([]string{"", "a.test!"}[r.IntN(2)] + strings.Join(parts, "."))

		if got, err := Resolve(ns, path(name), possible); got != name {
			t.Fatalf("%s is spelled %s, which means %q, %v", name, path(name), got, err)
		}
	}
}
