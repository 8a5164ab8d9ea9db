package lead

import (
	"context"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

const (
	goneAfter    = 30 * time.Second // of leadership
	maxGoneAtime = 256              // sessions ended at one tick
)

// endGone ends the sessions of nodes that nobody has heard of for a while, as the node itself would have
// done had it lived: their reservations need not wait for the whole lease. The time without a leader does
// not count, since nobody was there to hear.
func (t *Term) endGone(ctx context.Context) {
	v := t.Copy.View()
	for _, session := range t.goneSessions(v) {
		w := mbox.Write{Kind: mbox.EndSession, By: mbox.Session{ID: session}}
		if _, err := t.Do(ctx, fsm.MailboxWrite{Write: w, At: t.Now().Unix()}); err != nil {
			t.Log.Warn("cannot close a session of a lost node", "session", session, "err", err)
			return
		}
		t.Log.Info("closed a session of a lost node", "session", session)
	}
}

func (t *Term) goneSessions(v *fsm.View) []string {
	var sessions []string
	seen := make(map[string]bool)
	note := func(session string) bool {
		if !seen[session] && t.gone(mbox.SessionNode(session)) {
			sessions = append(sessions, session)
		}
		seen[session] = true
		return len(sessions) < maxGoneAtime
	}
	v.AllLeases(func(l fsm.Lease) bool { return l.Ended || note(l.Session) })
	v.Holds(func(h fsm.Hold) bool { return !h.Transfer || h.SessionGone || note(h.Session) })
	return sessions
}

func (t *Term) gone(node string) bool {
	if node == "" || node == t.ID {
		return false
	}
	return t.Silence(node) >= goneAfter
}
