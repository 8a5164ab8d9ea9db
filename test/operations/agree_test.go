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

// predictable leaves out the folders of an owner whose slow move may still run at a snapshot of its target. Which of them
// the snapshot has depends on timing.
func predictable(sc script, finalMap []string) []string {
	for i, move := range sc.steps {
		copiesTarget := func(st step) bool { return st[0] == "snapshot" && st[1] == move[2] }
		if move[0] != "move-slowly" || !slices.ContainsFunc(sc.steps[i:], copiesTarget) {
			continue
		}

		isMoved := func(line string) bool { return strings.HasSuffix(inboxName.FindString(line), move[1]) }
		finalMap = slices.DeleteFunc(slices.Clone(finalMap), isMoved)
	}
	return finalMap
}
