package auth

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"murder/test/kit/safety"
)

// directory is a remote source with one password for everybody.
type directory struct {
	password string
	down     bool
	asked    int
}

func (d *directory) Verify(_ context.Context, user, password string, _ Conn) (Account, error) {
	d.asked++
	switch {
	case d.down:
		return Account{}, errors.New("no route to host")
	case password != d.password:
		return Account{}, ErrRejected
	}
	return Account{Name: user}, nil
}

func remembered(t *testing.T, f func(t *testing.T, d *directory, try func(password string, want error, asked int))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d := &directory{password: "new"}
		s := Remember(d, RememberConfig{Name: "ldap.x", For: 5 * time.Minute, Outage: time.Hour})
		f(t, d, func(password string, want error, asked int) {
			t.Helper()
			before := d.asked
			_, err := s.Verify(t.Context(), "alice", password, local)
			if !errors.Is(err, want) || d.asked-before != asked {
				t.Errorf("%s%q: %v after %d questions, want %v after %d", safety.If(err == nil && want != nil), password, err, d.asked-before, want, asked)
			}
		})
	})
}

func TestRememberRightPassword(t *testing.T) {
	remembered(t, func(_ *testing.T, d *directory, try func(string, error, int)) {
		try("new", nil, 1)
		try("new", nil, 0)
		time.Sleep(6 * time.Minute)
		try("new", nil, 1)
		d.password = "newer"
		try("newer", nil, 1)
		try("new", ErrRejected, 1) // the old one is forgotten at once
		time.Sleep(6 * time.Minute)
		d.down = true
		try("newer", nil, 1)
		try("other", ErrUnavailable, 1)
		time.Sleep(time.Hour)
		try("newer", ErrUnavailable, 1)
	})
}

// A telephone that sends its old password each minute for half an hour: directories lock an account after five.
func TestRememberWrongPassword(t *testing.T) {
	remembered(t, func(t *testing.T, d *directory, _ func(string, error, int)) {
		s := Remember(d, RememberConfig{For: 5 * time.Minute})
		for range 30 {
			if _, err := s.Verify(t.Context(), "alice", "old", local); !errors.Is(err, ErrRejected) {
				t.Error(err)
			}
			time.Sleep(time.Minute)
		}
		if d.asked != 4 {
			t.Errorf("%d questions in half an hour, want 4", d.asked)
		}
	})
}

type slowSource struct{ answers chan struct{} }

func (s slowSource) Verify(ctx context.Context, user, _ string, _ Conn) (Account, error) {
	select {
	case <-s.answers:
		return Account{Name: user}, nil
	case <-ctx.Done():
		return Account{}, ctx.Err()
	}
}

// Questions to a source that hangs end, also those that wait for their turn; and who asks the same does not ask twice.
func TestRememberBoundsQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Remember(slowSource{}, RememberConfig{For: time.Minute})
		results := make(chan error)
		began := time.Now()
		for i := range 3 * questions {
			go func() {
				_, err := s.Verify(t.Context(), fmt.Sprint("u", i), "x", local)
				results <- err
			}()
		}
		for range 3 * questions {
			if err := <-results; !errors.Is(err, ErrUnavailable) {
				t.Error(err)
			}
		}
		if took := time.Since(began); took > 3*questionTimeout {
			t.Errorf("took %v", took)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		source := slowSource{make(chan struct{})}
		s := Remember(source, RememberConfig{For: time.Minute})
		results := make(chan error)
		for range 5 {
			go func() {
				_, err := s.Verify(t.Context(), "alice", "x", local)
				results <- err
			}()
		}
		synctest.Wait()
		source.answers <- struct{}{}
		for range 5 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}

// A source that may take its time for one question gets it for a login, too.
func TestRememberTimeout(t *testing.T) {
	source := sourceFunc(func(ctx context.Context, user, _ string) (Account, error) {
		if end, ok := ctx.Deadline(); !ok || time.Until(end) < questionTimeout {
			return Account{}, ErrUnavailable
		}
		return Account{Name: user}, nil
	})
	if _, err := Remember(source, RememberConfig{Timeout: time.Minute}).Verify(t.Context(), "alice", "x", local); err != nil {
		t.Error(err)
	}
}
