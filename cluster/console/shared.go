package console

import (
	"context"
	"sync"
	"time"

	"murder/cluster/admin"
)

// shareFor is how long all viewers get the same response of the admin API.
const shareFor = time.Second

// shared caches one response. Viewers must not change it.
type shared[T any] struct {
	fetch func(context.Context) (T, error)

	mu    sync.Mutex
	at    time.Time
	value T
	err   error
}

func (s *shared[T]) get() (T, error) { return s.within(shareFor) }

// within returns a response that is at most maxAge old. The request belongs to no viewer, so none can cancel it, and
// it has only the access that all of them have.
func (s *shared[T]) within(maxAge time.Duration) (T, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.at) > maxAge {
		ctx, cancel := context.WithTimeout(admin.WithCaller(context.Background(), admin.Caller{Access: admin.AccessRead}), queryTimeout)
		defer cancel()
		s.value, s.err = s.fetch(ctx)
		s.at = time.Now()
	}
	return s.value, s.err
}

// expire makes the next viewer see the effect of an action.
func (s *shared[T]) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = time.Time{}
}

// together runs queries concurrently, so that a page waits for an unreachable node only once.
func together(queries ...func()) {
	var wg sync.WaitGroup
	for _, query := range queries {
		wg.Go(query)
	}
	wg.Wait()
}

// fetcher returns the fetch function for the response of one endpoint.
func fetcher[T any](api *admin.Client, e admin.Endpoint[admin.None, T]) func(context.Context) (T, error) {
	return func(ctx context.Context) (T, error) { return e.Do(ctx, api) }
}
