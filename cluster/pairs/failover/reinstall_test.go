package failover

import (
	"testing"

	"murder/fsm"
	"murder/test/kit/pairstate"
)

func TestTokenForTheNameOfALostServer(t *testing.T) {
	for name, c := range map[string]struct {
		changes pairstate.Changes
		refusal string
	}{
		"still active":         {pairstate.Active, "is itself a replica"},
		"failing over":         {pairstate.Switching, "is itself a replica"},
		"failed over":          {pairstate.FailedOver, ""},
		"a mailbox is missing": {pairstate.Switching.Then(pairstate.ReplicaRecord("b", "")), "backend forget a"},
		"another replica":      {pairstate.FailedOver.Then(pairstate.ReplicaRecord("c", "b")), "b has the replica c"},
		"returned":             {pairstate.Returned, ""},
		"rejoined":             {pairstate.Rejoined, ""},
	} {
		pairstate.WantRefusal(t, name, new(Service).CheckReplica(c.changes.Apply(t, fsm.Version6).State(), "b", "a"), c.refusal)
	}
}
