package enroll

import (
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestPartnerIsThePrimaryOnlyIfItServes(t *testing.T) {
	r := newRig(t, "murder")
	for _, b := range []fsm.Backend{{Name: "a"}, {Name: "b", ReplicaOf: "a"}} {
		r.must(r.host.Propose(t.Context(), fsm.PutBackend{Backend: b}))
	}

	for _, c := range []struct{ server, partner, want mbox.Server }{
		{"new", "unknown", ""}, {"new", "old", "old"}, {"b", "a", "a"}, {"a", "b", ""},
	} {
		if got := primaryFor(r.host.State(), c.server, c.partner); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
