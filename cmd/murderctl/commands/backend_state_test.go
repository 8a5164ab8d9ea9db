package commands

import (
	"testing"

	"murder/cluster/admin"
)

func TestPeopleSeeVerdictsAndScriptsStates(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ replicaOf, state, verdict, people, scripts string }{
		{"", "up", "slow", "up, sieve slow", "up"},
		{"", "refused", "misconfigured", "sieve misconfigured on f1", "sieve refused on f1"},
		{"", "unusable", "failing", "sieve failing on f1", "sieve unusable on f1"},
		{"b1", "down", "down", "replica of b1, sieve down on f1", "sieve down on f1"},
	} {
		b := admin.Backend{ReplicaOf: c.replicaOf, Services: []admin.BackendStatus{
			{Node: "f1", Service: "imap", State: "up", Verdict: "up"}, {Node: "f1", Service: "sieve", State: c.state, Verdict: c.verdict}}}
		if people, scripts := backendVerdict(b), backendState(b); people != c.people || scripts != c.scripts {
			t.Errorf("%+v: got %q and %q", c, people, scripts)
		}
	}
}
