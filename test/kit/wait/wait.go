// Package wait polls for a state that no event announces, such as that of another process.
package wait

import (
	"errors"
	"testing"
	"time"
)

const interval = 20 * time.Millisecond

// NoError retries until try succeeds. After limit, it fails the test with the last error.
func NoError(t testing.TB, limit time.Duration, try func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)

	for {
		late := time.Now().After(deadline) // read first, so that a stalled test gets one more attempt
		err := try()
		if err == nil {
			return
		}
		if late {
			t.Fatalf("after %s: %v", limit, err)
		}
		time.Sleep(interval)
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
