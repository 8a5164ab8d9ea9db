//go:build cyrus

package console

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// eventfulDay has every state, and ends an hour ago.
func eventfulDay(backend string) admin.PairHistory {
	h := admin.PairHistory{Backend: backend}
	add := func(minutes int32, state admin.PairState, lag, growth int32) {
		for i := range minutes {
			h.States, h.LagSeconds = append(h.States, state), append(h.LagSeconds, lag+i*growth)
		}
	}
	add(200, admin.PairAsynchronous, 3, 0)
	add(300, admin.PairProtected, 1, 0)
	add(25, admin.PairUnprotected, 5, 4)
	add(200, admin.PairProtected, 2, 0)
	add(40, admin.PairNoReplica, admin.LagUnknown, 0)
	add(150, admin.PairProtected, 1, 0)
	add(30, admin.PairUnknown, admin.LagUnknown, 0)
	add(12, admin.PairDeferring, 60, -5)
	add(200, admin.PairProtected, 1, 0)
	add(1, admin.PairUnreachable, admin.LagUnknown, 0)
	add(200, admin.PairProtected, 1, 0)
	h.Start = time.Now().Truncate(time.Minute).Add(-time.Duration(len(h.States)+60) * time.Minute)
	return h
}

// awaitRecorded waits until the only pair has had a state in the last half hour.
func awaitRecorded(t *testing.T, c *harness.Cluster, node, backend string, state admin.PairState) {
	t.Helper()
	api, err := c.Admin(node)
	check(t, err)
	within(t, 2*time.Minute, func() string { // a worse state hides it until the next minute
		list, err := admin.GetPairHistory.Do(t.Context(), api)
		if len(list) != 1 || list[0].Backend != backend || !slices.Contains(list[0].States[24*60-30:], state) {
			return fmt.Sprintf("%s lacks state %d of %s: %v, %v", node, state, backend, list, err)
		}
		return ""
	})
}

func TestHistorySurvivesRestartsInChromium(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "chromium")
	c, be1, be2 := startPair(t, nil)
	restartWith := func(node string, history []byte) {
		check(t, c.Stop(node))
		check(t, os.WriteFile(filepath.Join(c.Dir, node, "data", "pair-history.json"), history, 0o600))
		check(t, c.Start(node))
	}
	day := []string{"protected 17 h 30 min", "not protected 25 min", "deferring mail 12 min", "unknown for 30 min"}

	// Only c3 has the earlier hours at first.
	earlier, err := json.Marshal([]admin.PairHistory{eventfulDay(be1.Server)})
	check(t, err)
	restartWith("c3", earlier)
	f1 := logIn(t, c, "f1", nil)
	f1.await("/backends", day...)

	b := startBrowser(t)
	b.open(link(t, c, "f1"))
	b.submit("/login")
	b.open(f1.base + "/backends")
	eval[bool](b, `document.querySelector("details").open = true`)
	b.inspectCurrent("history")

	check(t, be2.Stop())
	awaitRecorded(t, c, "f1", be1.Server, admin.PairNoReplica)

	// A rolling restart, in which the first copy is lost.
	restartWith("c3", []byte("corrupt"))
	for _, node := range []string{"c1", "c2"} {
		check(t, c.Stop(node))
		check(t, c.Start(node))
	}
	awaitRecorded(t, c, "f1", be1.Server, admin.PairNoReplica)
	f1.await("/backends", day...)

	// The leader's file alone has it all, without a quorum to take new samples.
	leader, err := c.Leader(t.Context())
	check(t, err)
	for _, node := range c.Coordinators() {
		check(t, c.Stop(node))
	}
	check(t, c.Launch(leader))
	awaitRecorded(t, c, leader, be1.Server, admin.PairNoReplica)
	logIn(t, c, leader, nil).await("/backends", day...)
}
