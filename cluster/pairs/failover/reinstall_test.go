package failover

import (
	"testing"

	"murder/fsm"
)

func TestTokenForTheNameOfALostServer(t *testing.T) {
	for name, c := range map[string]struct {
		changes changes
		refusal string
	}{
		"still active":         {active, "is itself a replica"},
		"failing over":         {switching, "is itself a replica"},
		"failed over":          {failedOver, ""},
		"a mailbox is missing": {switching.then(replicaRecord("b", "")), "backend forget a"},
		"another replica":      {failedOver.then(replicaRecord("c", "b")), "b has the replica c"},
		"returned":             {returned, ""},
		"rejoined":             {rejoined, ""},
	} {
		wantRefusal(t, name, new(Service).CheckReplica(c.changes.apply(t, fsm.Version6).State(), "b", "a"), c.refusal)
	}
}
