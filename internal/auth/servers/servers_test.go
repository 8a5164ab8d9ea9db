package servers

import (
	"context"
	"fmt"
	"log/slog"
	"testing"

	"murder/internal/auth"
)

// A login does not wait for a server that has just failed; an operator who has mended it wants to see that.
func TestOperatorAsksAnew(t *testing.T) {
	l := New("ldap.campus", []string{"one"}, nil, slog.New(slog.DiscardHandler), nil)
	asked := 0
	ask := func(ctx context.Context, answer error) error {
		return l.Ask(ctx, func(context.Context, int) error { asked++; return answer })
	}
	down := fmt.Errorf("%w: wrong password", ErrDown)
	for _, c := range []struct {
		name   string
		ctx    context.Context
		answer error
		asked  int
		ok     bool
	}{
		{"the first login", t.Context(), down, 1, false},
		{"the next login", t.Context(), nil, 1, false},
		{"the operator, too early", auth.Anew(t.Context()), down, 2, false},
		{"the operator", auth.Anew(t.Context()), nil, 3, true},
		{"a login after that", t.Context(), nil, 4, true},
	} {
		if err := ask(c.ctx, c.answer); (err == nil) != c.ok || asked != c.asked {
			t.Errorf("%s: %v, asked %d times, want %d", c.name, err, asked, c.asked)
		}
	}
	if down := l.Down(); len(down) > 0 {
		t.Error(down)
	}
}

// "doctor" hears of each server how it is now, of the second as well, which nobody asks while the first answers.
func TestRetry(t *testing.T) {
	l := New("ldap.campus", []string{"one", "two", "three"}, nil, slog.New(slog.DiscardHandler), nil)
	if err := l.Ask(t.Context(), func(context.Context, int) error { return ErrDown }); err == nil || len(l.Down()) != 3 || !l.AllDown() {
		t.Fatal(err, l.Down())
	}
	l.Retry(t.Context(), func(_ context.Context, i int) error {
		if i == 2 {
			return fmt.Errorf("%w: still", ErrDown)
		}
		return nil
	})
	if down := l.Down(); len(down) != 1 || l.AllDown() || down["three"] == nil || down["three"].Error() != "no answer: still" {
		t.Error(down)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	l.Retry(ctx, func(ctx context.Context, _ int) error { return ctx.Err() })
	if down := l.Down(); len(down) != 1 || down["three"].Error() != "no answer: still" {
		t.Errorf("without an answer: %v", down)
	}
}
