package process

import (
	"testing"

	adminapi "murder/cluster/admin"
	"murder/test/kit/harness"
)

func TestRollingRestartWaitsForASpareVoter(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Args: []string{"--demo-backends", "0", "--set", "cluster.ready_timeout=100ms",
		"--set", "cluster.snapshot_interval=50ms", "--set", "cluster.snapshot_threshold=1"}})
	client, err := c.Admin("c1")
	failOn(t, err)
	defer client.Close()
	refuses := func(reason string) {
		t.Helper()
		c.AwaitOutput(t, "c1", "wait --for ready,voter --timeout 500ms", "timed out", reason)
		if h, err := adminapi.CheckReady.WithFlag("voter", true).Do(t.Context(), client); err != nil || h.OK {
			t.Fatalf("/readyz?voter: %+v, %v; want %q", h, err, reason)
		}
	}

	failOn(t, c.Kill("c3"))
	refuses("node c3 does not respond")

	failOn(t, c.Kill("c2"))
	failOn(t, c.Kill("c1"))
	failOn(t, c.Start("c1"))
	refuses("reaches no leader")

	failOn(t, c.StartAll([]string{"c2", "c3"}))
	_, err = c.Murderctl(t.Context(), "c1", "wait", "--for", "ready,voter", "--timeout", "1m")
	failOn(t, err)
}

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
