package relay

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
)

func TestOneFlushServesAllWaitingCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, results, count := &flushes{turn: make(chan struct{}, 1)}, make(chan error), 0
		var callers sync.WaitGroup
		var mu sync.Mutex
		confirmed := 0
		barrierPasses := func(waiting int) {
			f.changes.Add(1)
			for range waiting {
				callers.Go(func() {
					err := f.share(t.Context(), func() error { count++; return <-results })
					mu.Lock()
					defer mu.Unlock()
					if err == nil {
						confirmed++
					}
				})
			}
			synctest.Wait()
		}
		finish := func(err error, want int) {
			t.Helper()
			results <- err
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if confirmed != want {
				t.Fatalf("%d callers are confirmed, want %d", confirmed, want)
			}
		}

		barrierPasses(5)
		barrierPasses(3) // the running flush began too early for these
		barrierPasses(2)
		finish(nil, 5)
		finish(errors.New("I/O error"), 5)
		finish(nil, 9)
		callers.Wait()
		if count != 3 {
			t.Errorf("got %d flushes", count)
		}
	})
}
