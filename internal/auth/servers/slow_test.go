package servers

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"murder/internal/auth"
)

func slow(context.Context, int) error { return ErrSlow }

// One slow question fails alone, as long as its server answers anybody.
func TestOneSlowQuestion(t *testing.T) {
	var down error
	l := New("sql.mail", []string{"db1"}, func(int) error { return down }, slog.New(slog.DiscardHandler), nil)
	asked, answer, done := make(chan context.Context), make(chan error), make(chan error)
	other := func() {
		done <- l.Ask(t.Context(), func(ctx context.Context, _ int) error {
			asked <- ctx
			select {
			case err := <-answer:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}
	go other()
	<-asked
	if err := l.Ask(t.Context(), slow); !errors.Is(err, auth.ErrUnavailable) || !errors.Is(err, ErrSlow) {
		t.Errorf("the slow one: %v", err)
	}
	answer <- nil
	if err := <-done; err != nil || len(l.Down()) > 0 {
		t.Errorf("the other: %v, down: %v", err, l.Down())
	}
	go other()
	ctx := <-asked
	down = errors.New("connection refused")
	if err := l.Ask(t.Context(), slow); !errors.Is(err, auth.ErrUnavailable) || len(l.Down()) != 1 {
		t.Errorf("the server is down: %v, known: %v", err, l.Down())
	}
	<-ctx.Done()
	if err := <-done; !errors.Is(err, auth.ErrUnavailable) {
		t.Errorf("who waits for a server that is down: %v", err)
	}
}

// The log says what an outage means, of which servers, and what to do.
func TestOutageIsExplained(t *testing.T) {
	for _, c := range []struct {
		names     []string
		want, not string
	}{
		{[]string{"db1"}, `msg="authentication server does not respond" source=sql.mail server=db1 err="no answer: the query took more than 2s`, "next one"},
		{[]string{"db1", "db2"}, "does not respond, trying the next one", "context"},
		{[]string{"db1", "db2"}, `and those of later sources, cannot log in`, "LDAP Result"},
		{[]string{"db1", "db2"}, `err="db1: no answer: the query took more than 2s, and a new connection failed: connection refused; db2: no answer: `, "in time"},
	} {
		var log strings.Builder
		l := New("sql.mail", c.names, func(int) error { return errors.New("connection refused") }, slog.New(slog.NewTextHandler(&log, nil)), nil)
		if err := l.Ask(t.Context(), func(context.Context, int) error { return Waited("the query", 2*time.Second) }); !errors.Is(err, auth.ErrUnavailable) {
			t.Error(err)
		}
		if !strings.Contains(log.String(), c.want) || strings.Contains(log.String(), c.not) {
			t.Errorf("want %s, not %s:\n%s", c.want, c.not, &log)
		}
	}
}
