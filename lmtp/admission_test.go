package lmtp

import (
	"slices"
	"testing"
	"time"

	"murder/internal/mbox"
)

func TestOverloaded(t *testing.T) {
	now := time.Now()
	ago := func(millis int) time.Time { return now.Add(-time.Duration(millis) * time.Millisecond) }
	for name, c := range map[string]struct {
		*admission
		want bool
	}{
		"busy but quick":         {&admission{admitted: 200, waiting: []time.Time{ago(900)}}, false},
		"slow, at the limit":     {&admission{admitted: 10, waiting: []time.Time{ago(1500)}}, false},
		"slow, above the limit":  {&admission{admitted: 11, waiting: []time.Time{ago(1500)}}, true},
		"very slow":              {&admission{admitted: 6, waiting: []time.Time{ago(2500)}}, true},
		"one slow user":          {&admission{admitted: 20, waiting: []time.Time{ago(9000), ago(5)}, lastBegan: ago(20)}, false},
		"just released":          {&admission{admitted: 11, lastWait: 2 * time.Second, lastEnded: ago(100)}, true},
		"slow long ago":          {&admission{admitted: 11, lastWait: 2 * time.Second, lastEnded: ago(3000)}, false},
		"list mail":              {&admission{admitted: 20, waiting: []time.Time{ago(2500)}, turnBegan: ago(2600)}, false},
		"between two turns":      {&admission{admitted: 20, lastWait: 2 * time.Second, lastEnded: now, turnEnded: now}, false},
		"list mail that's stuck": {&admission{admitted: 20, turnBegan: ago(3500)}, true},
	} {
		if got := c.overloaded(now, 10, true); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestOnlyReplicaWaitsDeferOrdinaryMail(t *testing.T) {
	now := time.Now()
	began := now.Add(-4 * time.Second)
	for name, c := range map[string]struct {
		*admission
		want bool
	}{
		"long turn":    {&admission{admitted: 20, turnBegan: began}, false},
		"queued lists": {&admission{admitted: 20, queued: 18, waiting: []time.Time{began}, turnBegan: began}, false},
		"slow replica": {&admission{admitted: 20, queued: 2, waiting: []time.Time{began}, turnBegan: began}, true},
	} {
		if got := c.overloaded(now, 10, false); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// slowDelivery leaves a delivery to be1 waiting, after another that took an hour.
func slowDelivery(t *testing.T, h *host, r *replicas) (finish func()) {
	m := h.session(t).submit("alice")
	result := <-r.waiting["be1"]
	a := &h.pools.of("be1").admission
	a.locked(func() { a.lastWait, a.lastEnded = time.Hour, time.Now() })
	return func() {
		result <- nil
		m.expect("250")
	}
}

func TestSlowPairDefersOnlyItsOwnMail(t *testing.T) {
	h, be1, r := replicated(t)
	finish := slowDelivery(t, h, r)

	m := h.session(t)
	for range 2 { // the second time, the backend has got the envelope ahead
		m.submit("u1", "bob")
		<-r.waiting["be2"] <- nil
		m.expect(replySlowReplica.String(), "250")
	}
	if n := len(be1.delivered()); n != 1 {
		t.Errorf("be1 has stored %d messages, want 1", n)
	}

	finish()
	m.submit("u1")
	<-r.waiting["be1"] <- nil
	m.expect("250")
}

func TestOnlyBackendGetsAllSessions(t *testing.T) {
	h, _, r := replicated(t, asOnlyBackend)
	finish := slowDelivery(t, h, r)

	m := h.session(t).submit("u1")
	<-r.waiting["be1"] <- nil
	m.expect("250")
	finish()
}

func asOnlyBackend(c *hostConfig) { c.OnlyBackend = func(mbox.Server) bool { return true } }

func TestListMailTakesTurns(t *testing.T) {
	h, be1, r := replicated(t, asOnlyBackend)
	list, accepted := slices.Repeat([]string{"alice"}, listRecipients), slices.Repeat([]string{"250"}, listRecipients)
	first := h.session(t).submit(list...)
	result := <-r.waiting["be1"]
	second := h.session(t).submit(list...)

	single := h.session(t).submit("u1")
	<-r.waiting["be1"] <- nil
	single.expect("250")
	if n := len(be1.delivered()); n != 2 {
		t.Errorf("be1 has stored %d messages, want 2", n)
	}

	result <- nil
	first.expect(accepted...)
	<-r.waiting["be1"] <- nil
	second.expect(accepted...)
}
