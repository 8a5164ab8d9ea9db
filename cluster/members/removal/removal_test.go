package removal

import (
	"context"
	"errors"
	"testing"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
)

func TestIsRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		verdicts     []verdict
		before, want bool
	}{
		"no quorum":             {[]verdict{undecided, undecided, undecided}, false, false},
		"removed":               {[]verdict{undecided, removed, undecided}, false, true},
		"removed, then cut off": {[]verdict{undecided}, true, true},
		"joined again":          {[]verdict{removed, removed, member}, true, false},
	} {
		if got := isRemoved(c.verdicts, c.before); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestStaleCoordinatorRemovesNobody(t *testing.T) {
	h := &service.Host{State: fsm.New().View, Port: newClusterPort(t),
		Barrier: func(context.Context) (uint64, error) { return 0, errors.New("no quorum") }}
	for _, req := range []request{{}, {Registered: 7}} {
		if got := decide(t.Context(), h, identity.Member{Node: "f1", Role: identity.Frontend}, req); got != undecided {
			t.Errorf("%+v: %s", req, got)
		}
	}
}
