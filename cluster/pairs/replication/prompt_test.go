package replication

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPromptRoundsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pace{namesChanged: make(chan struct{}, 1)}
		round := func(changed bool, want time.Duration) {
			t.Helper()
			if changed {
				signal(p.namesChanged)
			}
			began := time.Now()
			if got := p.await(t.Context()); got != changed || time.Since(began) != want {
				t.Fatalf("got %v after %v, want %v after %v", got, time.Since(began), changed, want)
			}
		}

		for range maxPromptRounds {
			round(true, 0)
		}
		round(true, roundEvery)
		round(false, roundEvery)
		round(true, 0)
	})
}
