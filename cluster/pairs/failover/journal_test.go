package failover

import (
	"testing"

	"murder/fsm"
)

// Until then, a coordinator can be downgraded to a release that ignores the journal.
func TestJournalNeedsAFinalizedUpgrade(t *testing.T) {
	h := newPairService(t).host
	if journalObstacle(h.State(), true) == "" {
		t.Error("cluster version 5 uses the journal")
	}

	wantSuccess(t, h.Propose(t.Context(), fsm.SetClusterVersion{Version: fsm.Version6}))
	if why := journalObstacle(h.State(), true); why != "" {
		t.Errorf("cluster version 6 does not use the journal: %s", why)
	}
}
