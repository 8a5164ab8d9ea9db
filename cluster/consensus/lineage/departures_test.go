package lineage

import (
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestOnlyCommandsWitnessARemoval(t *testing.T) {
	for _, c := range []struct {
		event fsm.Event
		want  bool
	}{
		{fsm.Event{Kind: fsm.EventDeleted, Session: "s1"}, true},
		{fsm.Event{Kind: fsm.EventRemoved, Session: "imap-s1"}, true},
		{fsm.Event{Kind: fsm.EventRemoved, Session: "provision/c1"}, true},
		{fsm.Event{Kind: fsm.EventDeleted, Session: mbox.PushSession + "s1"}, false},
		{fsm.Event{Kind: fsm.EventRemoved, Session: mbox.FrontendSession}, false},
		{fsm.Event{Kind: fsm.EventRemoved, Session: mbox.ReconcileSession}, false},
		{fsm.Event{Kind: fsm.EventRemoved, Session: mbox.RepairSession}, false},
		{fsm.Event{Kind: fsm.EventRemoved, Session: mbox.RestoreSession}, false},
	} {
		if got := followsCommand(c.event); got != c.want {
			t.Errorf("%+v: got %t", c.event, got)
		}
	}
}
