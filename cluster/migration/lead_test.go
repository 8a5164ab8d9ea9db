package migration

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/replica"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// An answer that waits for the old master is not given when the term ends: the next leader gives it, who tells the master first.
// When another phase begins, the master has been told.
func TestAnswersAtTheEnd(t *testing.T) {
	t.Parallel()
	for _, over := range []bool{false, true} {
		ctx, end := context.WithCancel(t.Context())
		defer end()
		if over {
			end()
		}
		g := &Gate{}
		g.leader.init()
		given, failed := 0, error(nil)
		a := &answer{give: func() { given++ }, fail: func(err error) { failed = err }}
		g.answers = []*answer{a}
		g.debts["user.a"] = &debt{answers: []*answer{a}} // it may wait for several names
		g.forgive(ctx)
		switch {
		case over && (given > 0 || failed == nil || outcome.ClassOf(failed) != outcome.ClassUnknown):
			t.Errorf("after the term: given %d times, failed by %v", given, failed)
		case !over && (given != 1 || failed != nil):
			t.Errorf("in the next phase: given %d times, failed by %v", given, failed)
		}
	}
}

// silentMaster takes what it is told, and answers nothing.
type silentMaster struct{ Old }

func (silentMaster) Bring(ctx context.Context, _ mbox.Name, _ mbox.Entry, _ bool) error {
	<-ctx.Done()
	return ctx.Err()
}

// The same for a change that the master is just being told of, and for one that is decided in the last moment.
func TestTermEndsWhileTheMasterIsTold(t *testing.T) {
	t.Parallel()
	var units []*commit.Unit
	g := &Gate{old: silentMaster{}, patience: time.Hour, Host: Host{Copy: replica.New(slog.New(slog.DiscardHandler), nil), Submit: func(u *commit.Unit) error {
		units = append(units, u)
		return nil
	}}}
	g.follower.init()
	g.leader.init()
	g.tally.init()
	answers := make([]error, 2)
	for i := range answers {
		w := mbox.Write{Kind: mbox.Activate, Name: "user.a", Location: "b1!default"}
		u := &commit.Unit{Done: func(_ []fsm.Result, _ uint64, err error) { answers[i] = err }}
		if err := g.decide(u, []mbox.Write{w}); err != nil {
			t.Fatal(err)
		}
	}
	decided := []fsm.Result{{Verdict: mbox.Verdict{Outcome: mbox.Done}}}
	g.owe("user.a", newDebt(), 1)
	g.debts["user.a"] = &debt{owed: true}
	units[0].Done(decided, 0, nil)
	term, end := context.WithCancel(t.Context())
	end()
	g.pay(term, g.laneOf("user.a"), "user.a")
	g.forgive(term)
	units[1].Done(decided, 0, nil)
	for i, err := range answers {
		if err == nil || outcome.ClassOf(err) != outcome.ClassUnknown {
			t.Errorf("change %d is answered with %v", i, err)
		}
	}
}
