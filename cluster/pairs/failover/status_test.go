package failover

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"murder/fsm"
)

func TestAServerThatIsOffHasNotReturned(t *testing.T) {
	for step, want := range map[string]string{stepWaiting: "waiting to return", stepRecovering: StateReturned} {
		if got := (Status{State: StateReturned, Job: &Job{Kind: kindReturn, Step: step}}).Condition(); got != want {
			t.Errorf("%s: %q, want %q", step, got, want)
		}
	}
}

func TestReasonFitsTheCheckpoint(t *testing.T) {
	if text := strings.Repeat("advice ", 90); fitCheckpoint(text) != text {
		t.Error("a plain reason is cut")
	}
	const n = math.MaxInt32
	for _, char := range []string{"a", "<", "\u65e5"} {
		c := checkpoint{Recovery{n, n, n, n, n, n, n, fitCheckpoint(strings.Repeat(char, 900)), n, true}, sortKey("user.ann")}
		if data, err := json.Marshal(c); err != nil || len(data) > fsm.MaxJobText {
			t.Errorf("%q: %d bytes, %v", char, len(data), err)
		}
	}
}

func TestProtectedPairShowsNoMissingMail(t *testing.T) {
	lag := &Lag{Reached: time.Unix(1, 0), Measured: time.Unix(2, 0), Seconds: 1, Users: 1, Messages: 3}
	for _, protected := range []bool{true, false} {
		text := Status{State: StateActive, Replica: "r", Lag: lag, Protected: protected}.DescribeLag()
		if strings.Contains(text, "lacking") == protected {
			t.Errorf("protected %v: %s", protected, text)
		}
	}
}
