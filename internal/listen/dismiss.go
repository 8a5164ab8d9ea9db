package listen

import (
	"context"
	"slices"
	"time"
)

const (
	// Grace is how long a session may run before a restart asks it to leave. Most deliveries and webmail requests end
	// within it.
	Grace = 500 * time.Millisecond
	// dismissGap spreads the reconnects of many clients.
	dismissGap  = time.Millisecond
	dismissPoll = 10 * time.Millisecond
)

// Dismiss ends the given sessions without harm, while their server continues to accept others. It returns when present
// is false for all of them, or with ctx's error. After grace, drain is called repeatedly: for one more session each
// millisecond, and for all within half the time that ctx allows.
func Dismiss[S any](ctx context.Context, grace time.Duration, sessions []S, present func(S) bool, drain func(S)) error {
	begin, gap := time.Now().Add(grace), dismissGap
	if deadline, ok := ctx.Deadline(); ok && len(sessions) > 0 {
		half := time.Until(deadline) / 2
		begin = time.Now().Add(min(grace, half/2))
		gap = max(1, min(gap, half/2/time.Duration(len(sessions))))
	}
	gone := func(s S) bool { return !present(s) }
	var asked []S
	for turn := time.Duration(0); ; {
		for ; len(sessions) > 0 && (gone(sessions[0]) || time.Since(begin) >= turn); sessions = sessions[1:] {
			if present(sessions[0]) {
				asked, turn = append(asked, sessions[0]), turn+gap
			}
		}
		if asked = slices.DeleteFunc(asked, gone); len(asked)+len(sessions) == 0 {
			return nil
		}
		for _, s := range asked {
			drain(s)
		}
		select {
		case <-time.After(dismissPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Dismiss ends the sessions that are inside now, as the function Dismiss does. The gate stays open.
func (g *Gate[S]) Dismiss(ctx context.Context) error {
	return Dismiss(ctx, Grace, g.Inside(), g.holds, S.Drain)
}

func (g *Gate[S]) holds(s S) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, inside := g.inside[s]
	return inside
}
