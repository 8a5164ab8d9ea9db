package migration

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/replica"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// tellingMaster calls a function for each write, and takes none.
type tellingMaster struct {
	Old
	written func()
}

func (m tellingMaster) Pass(context.Context, mbox.Write) (mbox.Verdict, error) {
	m.written()
	return mbox.Verdict{}, mbox.ErrUnavailable
}

func (m tellingMaster) Bring(context.Context, mbox.Name, mbox.Entry, bool) error {
	m.written()
	return mbox.ErrUnavailable
}

// A leader whom the voters do not confirm writes nothing to the old master, although its term has not ended yet.
func TestReplacedLeaderWritesNothing(t *testing.T) {
	t.Parallel()
	term, end := context.WithCancel(t.Context())
	defer end()
	log, asked := slog.New(slog.DiscardHandler), 0
	g := New(Host{Copy: replica.New(log, nil), Log: log, Read: func(p commit.PendingRead) error {
		p.Done(0, errors.New("another leads"))
		if asked++; asked == 3 {
			end()
		}
		return nil
	}}, Config{Old: tellingMaster{written: func() {
		t.Error("the old master has got a write")
		end()
	}}})
	g.ctx, g.line = term, term

	var answer error
	u := &commit.Unit{Done: func(_ []fsm.Result, _ uint64, err error) { answer = err }}
	g.passOn(u, []mbox.Write{{Kind: mbox.Activate, Name: "user.a", Location: "b1!default"}})
	if answer == nil || outcome.ClassOf(answer) != outcome.ClassNotProposed {
		t.Errorf("the write is not left to the next leader: %v", answer)
	}

	g.debts["user.a"] = newDebt()
	g.owe("user.a", g.debts["user.a"], 1)
	g.keepLane(term, g.laneOf("user.a"))
}

// A confirmation that comes after the lease does not count. One that comes in time is not asked for twice.
func TestLateMandate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		g := &Gate{Host: Host{Lease: time.Second, Read: func(p commit.PendingRead) error {
			after := time.Millisecond
			if asked++; asked == 1 {
				after = time.Minute
			}
			time.AfterFunc(after, func() { p.Done(0, nil) })
			return nil
		}}}
		for range 2 {
			if err := g.mandated(t.Context()); err != nil || asked != 2 {
				t.Errorf("the voters were asked %d times: %v", asked, err)
			}
		}
	})
}
