//go:build cyrus && sim

package operations

import (
	"slices"
	"strings"
	"testing"
)

func init() { checkModel = wantSameMap }

// wantSameMap plays a script in the simulation. A map that differs from the real site's is a fault of the model.
func wantSameMap(t *testing.T, sc script, real outcome) {
	// Whether the restore counter has risen before such a restore depends on timing, and decides about a failover.
	racy := slices.ContainsFunc(sc.steps, func(st step) bool { return st[0] == "restore-at-once" })

	switch o := simulate(sc); {
	case o.failure != nil:
		t.Errorf("it fails only in the simulation:\n%s\n%v", o.account, o.failure)
	case !racy && !slices.Equal(predictable(sc, o.finalMap), predictable(sc, real.finalMap)):
		t.Errorf("the real site ends with\n%s\nafter\n%s\nbut the simulation with\n%s\nafter\n%s",
			strings.Join(real.finalMap, "\n"), real.account, strings.Join(o.finalMap, "\n"), o.account)
	}
}

// predictable leaves out what depends on timing.
func predictable(sc script, finalMap []string) []string {
	finalMap = slices.DeleteFunc(slices.Clone(finalMap), isUndeletedCopy)

	for i, move := range sc.steps {
		isMoved := func(line string) bool { return strings.HasSuffix(inboxName.FindString(line), move[1]) }

		switch {
		case snapshotDuringMove(sc, i):
			finalMap = slices.DeleteFunc(finalMap, isMoved)
		case purgeDuringMove(sc, i):
			for j, line := range finalMap {
				if isMoved(line) {
					finalMap[j] = line[:strings.LastIndexByte(line, ' ')] // without the backend
				}
			}
		}
	}
	return finalMap
}

// isUndeletedCopy reports whether a line of the map is a folder that a failover has set aside, and undeleteMissed has restored under
// another name. The failover does that only if it has not yet seen the replica catch up with a reused name, which depends on timing.
func isUndeletedCopy(line string) bool { return strings.Contains(line, undeletedSuffix) }

// snapshotDuringMove reports whether step i is a slow move that may still run at a snapshot of its target. Which folders the
// snapshot has depends on timing.
func snapshotDuringMove(sc script, i int) bool {
	move := sc.steps[i]
	copiesTarget := func(st step) bool { return st[0] == "snapshot" && st[1] == move[2] }
	return move[0] == "move-slowly" && slices.ContainsFunc(sc.steps[i:], copiesTarget)
}

// purgeDuringMove reports whether step i is a move that waits for its target's replica while a copied folder is deleted without
// trace. If that happens between two attempts, the move keeps the copy and fails: see cyrussync.Pair.isCopied.
func purgeDuringMove(sc script, i int) bool {
	move := sc.steps[i]
	if move[0] != "move" || !sc.config.is("delete", "immediate") {
		return false
	}

	stopsTarget := func(st step) bool { return st[0] == "stop-replication" && st[1] == move[2] }
	deletesFolder := func(st step) bool { return st[0] == "delete-folder" && st[1] == move[1] }
	return slices.ContainsFunc(sc.steps[:i], stopsTarget) && slices.ContainsFunc(sc.steps[i:], deletesFolder)
}
