package reconcile

import (
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

// moveOfKim returns a map in which kim is on the given server, and in a move that was submitted from be1 to be2.
func moveOfKim(t *testing.T, home mbox.Server, registry []fsm.Backend) *fsm.View {
	m, apply := newMap(t)
	apply(fsm.SetClusterVersion{Version: fsm.Version6})
	apply(fsm.CommandFor(write(mbox.Activate, kim, home), 1))
	apply(fsm.CreateJob{ID: 1, Spec: fsm.JobSpec{Kind: "move", Limits: fsm.JobLimits{Parallel: 1}}})
	apply(fsm.AddJobItems{Job: 1, Items: []fsm.ItemSpec{{Name: string(kim), Resources: fsm.MoveResources("be1", "be2")}}})
	apply(fsm.ControlJob{Job: 1, Action: fsm.StartJob})
	for _, b := range registry {
		old, _ := m.View().Backend(b.Name)
		b.Index = old.Index
		apply(fsm.PutBackend{Backend: b})
	}
	return m.View()
}

func TestDeleteCopyNamesTheWayOutOfAMove(t *testing.T) {
	const cancel, wait = "murderctl move abort 1.1", "murderctl move status 1"
	pairs := []fsm.Backend{{Name: "be1"}, {Name: "be1r", ReplicaOf: "be1"}, {Name: "be2"}, {Name: "be2r", ReplicaOf: "be2"}}
	rejoined := []fsm.Backend{
		{Name: "be1"}, {Name: "be1r", ReplicaOf: "be1"},
		{Name: "be1", Fence: fsm.Fenced, Successor: "be1r"}, {Name: "be1r"},
		{Name: "be1", Fence: fsm.Returned, Successor: "be1r"}, {Name: "be1", ReplicaOf: "be1r"},
	}

	for name, c := range map[string]struct {
		registry     []fsm.Backend
		home, copyAt mbox.Server
		want         string
	}{
		"on the source's replica":                 {pairs, "be1", "be1r", cancel},
		"on the target's replica":                 {pairs, "be1", "be2r", cancel},
		"on a source that has become the replica": {rejoined, "be1r", "be1", cancel},
		"on the target":                           {pairs, "be1", "be2", wait},
		"after the switch":                        {pairs, "be2", "be1r", wait},
	} {
		d := &discarding{server: c.copyAt, view: moveOfKim(t, c.home, c.registry)}
		if err := d.refuseMoving(kim); !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %q, want the advice %q", name, err, c.want)
		}
	}
}
