// Package wait polls for a state that no event announces, such as that of another process.
package wait

import (
	"errors"
	"testing"
	"time"
)

// pause is how long to sleep after an attempt, given when the wait and that attempt began. A long wait repeats a costly attempt
// less often: one that runs murderctl would take most of a CPU from the other tests.
func pause(began, tried time.Time) time.Duration {
	return max(20*time.Millisecond, min(20*time.Since(tried), time.Since(began)/5, time.Second))
}

// NoError retries until try succeeds. After limit, it fails the test with the last error.
func NoError(t testing.TB, limit time.Duration, try func() error) {
	t.Helper()
	began := time.Now()

	for {
		tried := time.Now() // read first, so that a stalled test gets one more attempt
		err := try()
		if err == nil {
			return
		}
		if tried.Sub(began) > limit {
			t.Fatalf("after %s: %v", limit, err)
		}
		time.Sleep(pause(began, tried))
	}
}

// Until waits up to limit for done to be true. what names the condition in the failure.
func Until(t testing.TB, limit time.Duration, what string, done func() bool) {
	t.Helper()
	NoError(t, limit, func() error {
		if done() {
			return nil
		}
		return errors.New("still waiting for " + what)
	})
}
