package syncrep

import (
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

const (
	// slowBarrier is the wait from which frontends limit a pair's deliveries (lmtp/admission.go).
	slowBarrier = time.Second
	// A pair is slow if slowTests of the leader's last keptTests barriers were.
	slowTests, keptTests = 3, 4
)

// testTimes are how long the leader's latest barriers took, since the last one that failed.
type testTimes []time.Duration

func (t *testTimes) add(took time.Duration, err error) {
	if err != nil { // that has a finding of its own
		*t = nil
		return
	}
	*t = append((*t)[max(0, len(*t)+1-keptTests):], took)
}

func (t testTimes) findings(backend, replica mbox.Server) []admin.Finding {
	slow := slices.DeleteFunc(slices.Clone(t), func(took time.Duration) bool { return took <= slowBarrier })
	if len(slow) < slowTests {
		return nil
	}

	return []admin.Finding{{Level: admin.LevelProblem, Kind: "sync", Subject: string(backend),
		Detail: fmt.Sprintf("replication from %s is slow: new mail takes up to %v to reach %s", backend, slices.Max(slow).Round(100*time.Millisecond), replica),
		Impact: fmt.Sprintf("Mail for %s is delayed, and some of it may be deferred.", backend),
		Diagnosis: admin.Diagnose(admin.VerdictSlow, "Replication from "+string(backend)+" is slow",
			admin.Do("check the disk, CPU and network").On(string(replica)).
				See("docs/guides/replicas.md#replication-is-slow"))}}
}
