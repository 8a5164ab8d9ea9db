package auth

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"murder/test/kit/safety"
)

// flaky is a directory that can be down, and can refuse every password for a reason.
type flaky struct {
	people
	err error
}

func (f *flaky) Verify(ctx context.Context, user, password string, c Conn) (Account, error) {
	if f.err != nil {
		return Account{}, f.err
	}
	return f.people.Verify(ctx, user, password, c)
}

func cached(t *testing.T, f func(t *testing.T, d *flaky, s *accountMemory, try func(user string, want error))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d := &flaky{people: people{"alice": {Name: "Alice"}, "bob": {Name: "bob"}}}
		s := Remember(d, RememberConfig{For: 5 * time.Minute, Outage: time.Hour, Canonical: lower}).(*accountMemory)
		f(t, d, s, func(user string, want error) {
			t.Helper()
			if _, err := s.Verify(t.Context(), user, "pw", local); !errors.Is(err, want) {
				t.Errorf("%s%s: %v, want %v", safety.If(err == nil), user, err, want)
			}
		})
	})
}

func TestUnlockedAccountLogsInWithinSeconds(t *testing.T) {
	for _, refusal := range []error{&StateError{State: Locked, Detail: "data 775"}, fmt.Errorf("%w: not at this time", ErrRejected)} {
		cached(t, func(_ *testing.T, d *flaky, _ *accountMemory, try func(string, error)) {
			d.err = refusal
			try("alice", refusal)
			d.err = nil
			try("alice", refusal)
			time.Sleep(refusedFor)
			try("alice", nil)
		})
	}
}

func TestForgetCoversEveryName(t *testing.T) {
	for _, forgotten := range []string{"alice", "alice@example.org"} {
		cached(t, func(_ *testing.T, d *flaky, s *accountMemory, try func(string, error)) {
			names := []string{"alice", "alice@example.org", "alice@example.com"}
			for _, name := range append(names, "bob") {
				try(name, nil)
			}
			d.err = ErrRejected
			s.Forget(forgotten)
			for _, name := range names {
				try(name, ErrRejected)
			}
			try("bob", nil)
			d.err = nil // the password has been set back
			s.Forget("alice")
			try("alice@example.org", nil)
		})
	}
}

func TestInactiveAccountLeavesTheCache(t *testing.T) {
	cached(t, func(t *testing.T, d *flaky, s *accountMemory, try func(string, error)) {
		try("alice@example.org", nil)
		d.people["alice"] = Account{Name: "Alice", State: Disabled}
		if _, err := s.Lookup(t.Context(), "alice@example.com", Conn{Protocol: "pop3"}); StateOf(err) != Disabled {
			t.Error(err)
		}
		d.err = ErrUnavailable
		try("alice@example.org", ErrUnavailable)
	})
}

func TestAliasesAreBounded(t *testing.T) {
	cached(t, func(t *testing.T, _ *flaky, s *accountMemory, try func(string, error)) {
		for i := range 3 * maxAliases {
			try(fmt.Sprint("alice@", i), nil)
		}
		if n := len(s.memos.byName); n != maxAliases {
			t.Errorf("%d names are cached", n)
		}
		if s.Forget("alice"); len(s.memos.byName)+len(s.memos.aliases) != 0 {
			t.Errorf("left: %v %v", s.memos.byName, s.memos.aliases)
		}
	})
}

// Like saslauthd -a pam -n 2: each wrong password keeps a worker for two seconds.
func TestBusySourceMakesLoginsWait(t *testing.T) {
	for wrong, want := range map[int]error{8: nil, 40: ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			workers := make(chan struct{}, 2)
			s := Remember(sourceFunc(func(ctx context.Context, user, password string) (Account, error) {
				select {
				case workers <- struct{}{}:
					defer func() { <-workers }()
				case <-ctx.Done():
					return Account{}, ctx.Err()
				}
				if password == "pw" {
					return Account{Name: user}, nil
				}
				time.Sleep(2 * time.Second)
				return Account{}, ErrRejected
			}), RememberConfig{})
			var guesses sync.WaitGroup
			defer guesses.Wait()
			for range wrong {
				guesses.Go(func() { s.Verify(t.Context(), "bob", "x", local) })
			}
			synctest.Wait()
			began := time.Now()
			if _, err := s.Verify(t.Context(), "alice", "pw", local); !errors.Is(err, want) || time.Since(began) > busyWait {
				t.Errorf("behind %d wrong passwords: %v after %v", wrong, err, time.Since(began))
			}
		})
	}
}
