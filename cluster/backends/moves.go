package backends

import (
	"fmt"

	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// MoveID names a move for operators: its plan, and its place there from 1.
func MoveID(id fsm.ItemID) string { return fmt.Sprintf("%d.%d", id.Job, id.N+1) }

// CheckNoMoves refuses a change to a backend that is the source or the target of a move that has not ended. The map shows
// nothing on a target until the switch.
func CheckNoMoves(v *fsm.View, server mbox.Server) error {
	if it, found := findMove(v, server, func(fsm.Job, fsm.JobItem) bool { return true }); found {
		return outcome.Refuse("plan %d has unfinished moves from or to %s: wait for it, or run murderctl move abort %[1]d", it.ID.Job, server)
	}
	return nil
}

// checkNoActiveMoves is CheckNoMoves for a change that only a running worker would not survive.
func checkNoActiveMoves(v *fsm.View, server mbox.Server) error {
	it, found := findMove(v, server, func(j fsm.Job, it fsm.JobItem) bool {
		return it.State == fsm.ItemRunning || it.State == fsm.ItemWaiting && (it.Pinned || j.State != fsm.JobPaused)
	})
	if found {
		return outcome.Refuse("plan %d is moving users from or to %s: wait for it, or run murderctl move pause %[1]d and repeat the command", it.ID.Job, server)
	}
	return nil
}

func findMove(v *fsm.View, server mbox.Server, match func(fsm.Job, fsm.JobItem) bool) (item fsm.JobItem, found bool) {
	for j := range v.Jobs {
		if found || j.Pending()+j.Items[fsm.ItemFailed] == 0 {
			continue
		}
		v.JobItems(fsm.ItemID{Job: j.ID}, func(it fsm.JobItem) bool {
			m, isMove := it.Move()
			if isMove && it.State <= fsm.ItemFailed && v.MoveDependsOn(m, server) && match(j, it) {
				item, found = it, true
			}
			return !found
		})
	}
	return item, found
}
