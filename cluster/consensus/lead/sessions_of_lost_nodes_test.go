package lead

import (
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// The sessions of a node that has died are ended early, those of others not.
func TestSessionsOfLostNode(t *testing.T) {
	t.Parallel()
	l, ctx := startTerm(t), t.Context()
	for _, session := range []string{"f1-abc-1", "f2-abc-1", "c1-abc-1", "f1-abc"} {
		w := mbox.Write{Kind: mbox.Reserve, Name: mbox.Name("user." + session), Location: "b1!p", By: mbox.Session{ID: session, Servers: []mbox.Server{"b1"}}}
		if r, err := l.Do(ctx, fsm.MailboxWrite{Write: w}); err != nil || r.Outcome != mbox.Done {
			t.Fatal(r, err)
		}
	}
	ended := func(session string) bool {
		l, ok := l.Copy.View().Lease(session)
		return ok && l.Ended
	}
	// A leader since just now has not had the time to hear of anybody.
	if gone := l.goneSessions(l.Copy.View()); len(gone) > 0 {
		t.Errorf("given up at once: %v", gone)
	}
	now := time.Now()
	l.begun = now.Add(-time.Hour)
	l.positions["f1"], l.positions["f2"] = Position{At: now.Add(-goneAfter)}, Position{At: now}
	l.endGone(ctx)
	if !ended("f1-abc-1") {
		t.Error("its session goes on")
	}
	for _, session := range []string{"f2-abc-1", "c1-abc-1", "f1-abc"} {
		if ended(session) {
			t.Errorf("session %s is ended", session)
		}
	}
	if gone := l.goneSessions(l.Copy.View()); len(gone) > 0 {
		t.Errorf("ended twice: %v", gone)
	}
}

func TestNodeOf(t *testing.T) {
	t.Parallel()
	for session, want := range map[string]string{"c1-9f-3": "c1", "c1-b-9f-3": "c1-b", "restore": "", "a-b": "", "-9f-3": ""} {
		if got := mbox.SessionNode(session); got != want {
			t.Errorf("%q: %q", session, got)
		}
	}
}
