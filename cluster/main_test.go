package cluster

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"murder/test/kit/parallel"
)

// Timings with the longest lease that Raft allows for their heartbeat timeout. With those of production, a leader steps down
// when a busy machine does not schedule a follower for 150 ms.
const testTiming, stableTiming = "test", "test-stable"

func TestMain(m *testing.M) {
	timings[testTiming] = timing{time.Second, time.Second, 200 * time.Millisecond, 3 * time.Second}
	timings[stableTiming] = timing{2 * time.Second, 2 * time.Second, 500 * time.Millisecond, 6 * time.Second}
	parallel.PerCPU(4) // most of the time goes to elections and timeouts
	goleak.VerifyTestMain(m,
		// The library leaves the futures of entries unanswered that were in its channel when it stopped.
		goleak.IgnoreAnyFunction("github.com/hashicorp/raft.(*deferError).Error"),
		// Shutdown waits for no probe that is under way: it ends by itself, when its time is over.
		goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}
