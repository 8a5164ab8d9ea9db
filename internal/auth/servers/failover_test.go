package servers

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"murder/internal/auth"
)

// When the server in use dies, no login is refused while another is up, even if that one was marked down a moment ago.
func TestFailoverToServerMarkedDown(t *testing.T) {
	for _, inUse := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			l := New("ldap.campus", []string{"one", "two"}, nil, slog.New(slog.DiscardHandler), nil)
			l.learn(1-inUse, ErrDown)
			dies, responds := make(chan struct{}), make(chan struct{})
			var logins sync.WaitGroup
			burst := func() {
				for range 30 {
					logins.Go(func() {
						err := l.Ask(t.Context(), func(_ context.Context, i int) error {
							if i == inUse {
								<-dies
								return ErrDown
							}
							<-responds
							return nil
						})
						if err != nil {
							t.Errorf("server %d died: %v", inUse, err)
						}
					})
				}
				synctest.Wait()
			}
			burst() // in flight when it dies
			close(dies)
			synctest.Wait()
			burst() // before the other server has responded to anybody
			close(responds)
			logins.Wait()
			if down := l.Down(); len(down) != 1 || down[l.Name(inUse)] == nil {
				t.Errorf("down: %v", down)
			}
		})
	}
}

// Once every server has failed again, logins are refused without a request.
func TestOutageOfAllServersRefusesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New("ldap.campus", []string{"one", "two", "three"}, nil, slog.New(slog.DiscardHandler), nil)
		var requests atomic.Int64
		for login, want := range []int64{3, 3, 0, 0} { // the second login retries the stale ones, fails, and so tries all
			requests.Store(0)
			err := l.Ask(t.Context(), func(context.Context, int) error { requests.Add(1); return ErrDown })
			if !errors.Is(err, auth.ErrUnavailable) || requests.Load() != want {
				t.Errorf("login %d: %d requests, want %d: %v", login, requests.Load(), want, err)
			}
		}
	})
}
