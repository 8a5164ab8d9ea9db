package pairstatus

import (
	"strings"
	"testing"

	"murder/fsm"
	"murder/test/kit/pairstate"
)

func TestEmptySuccessorIsAdvisedToRejoin(t *testing.T) {
	t.Parallel()
	h := pairstate.NewHost()
	for _, c := range []fsm.Command{fsm.SetClusterVersion{Version: fsm.Version6}, fsm.PutBackend{Backend: fsm.Backend{Name: "be2"}},
		fsm.PutBackend{Backend: fsm.Backend{Name: "be1", Fence: fsm.Fenced, Successor: "be2"}}} {
		if err := h.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}

	for backend, want := range map[string]string{"be2": "murderctl backend return be1 --rejoin;", "be3": "murderctl backend token NAME --replica-of be3"} {
		found := Status{Backend: backend, Sync: fsm.SyncPrefer, syncFails: true}.syncFindings(h.State())
		if len(found) != 1 || !strings.HasPrefix(found[0].Next, want) {
			t.Errorf("%s: %+v", backend, found)
		}
	}
}
