package pairstatus

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/supervisor"
)

func TestAServerThatIsOffHasNotReturned(t *testing.T) {
	for step, want := range map[string]string{pairjob.StepWaiting: "waiting to return", pairjob.StepRecovering: StateReturned} {
		if got := (Status{State: StateReturned, Job: &pairjob.Job{Kind: pairjob.KindReturn, Step: step}}).Condition(); got != want {
			t.Errorf("%s: %q, want %q", step, got, want)
		}
	}
}

func TestProtectedPairShowsNoMissingMail(t *testing.T) {
	lag := &supervisor.Lag{Reached: time.Unix(1, 0), Measured: time.Unix(2, 0), Seconds: 1, Users: 1, Messages: 3}
	for _, protected := range []bool{true, false} {
		text := Status{State: StateActive, Replica: "r", Lag: lag, Protected: protected}.DescribeLag()
		if strings.Contains(text, "lacking") == protected {
			t.Errorf("protected %v: %s", protected, text)
		}
	}
}
