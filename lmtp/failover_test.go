package lmtp

import (
	"context"
	"testing"
	"time"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// expectingFailover lets be1 fail over after wait, and holds two deliveries.
func expectingFailover(t *testing.T, after time.Duration) (h *host, be1, be2 *stub) {
	t.Helper()
	return two(t, func(c *hostConfig) {
		c.Failover.Wait = func(server mbox.Server) time.Duration { return map[mbox.Server]time.Duration{"be1": after}[server] }
		c.Failover.MaxHeld = func(bool) int { return 2 }
	})
}

func (h *host) awaitHeld(t *testing.T, want int64) {
	t.Helper()
	wait.Until(t, 10*time.Second, "the held deliveries", func() bool { return h.held.Load() == want })
}

func refuseConnections(_ *stubSession, verb, _ string) (string, bool) { return hangUp, verb == "" }

func TestMailWaitsForTheFailover(t *testing.T) {
	t.Parallel()
	h, be1, be2 := expectingFailover(t, time.Minute)
	be1.stop()
	first := h.session(t).submit("bob", "alice")
	first.expect("250")
	second := h.session(t).submit("u1")
	h.awaitHeld(t, 2)

	// Beyond the limit, mail is deferred at RCPT or after the data. The other backend's is delivered.
	m := h.session(t)
	m.say("MAIL FROM:<>", "250")
	if m.send("RCPT TO:<alice>\r\n"); m.reply() == replyRecipient.String() {
		m.say("DATA", "354")
		m.say(testMessage+".", replyUnreachable.String())
	}
	outcome(t, h.session(t).deliver(testMessage, "carol"), "250")

	h.dir.set(active("user.alice", "be2"))
	first.expect("250")
	h.awaitHeld(t, 1)
	h.dir.set(active("user.u1", "be2"))
	second.expect("250")
	if n := len(be2.delivered()); n != 4 {
		t.Errorf(safety.Violation+"be2 has %d messages, want 4", n)
	}
	outcome(t, first.deliver(testMessage, "alice"), "250")
}

func TestHeldMailIsDeliveredWhenTheBackendReturns(t *testing.T) {
	t.Parallel()
	h, be1, _ := expectingFailover(t, time.Minute)
	be1.on(refuseConnections)
	m := h.session(t).submit("alice")
	h.awaitHeld(t, 1)

	be1.on(nil)
	m.expect("250")
	if n := len(be1.delivered()); n != 1 {
		t.Errorf(safety.Violation+"be1 has %d messages", n)
	}
}

func TestHeldMailIsDeferredWithoutAFailover(t *testing.T) {
	t.Parallel()
	h, be1, be2 := expectingFailover(t, 3*heldPoll-takeoverTime)
	be1.stop()
	be2.stop()
	outcome(t, h.session(t).deliver(testMessage, "alice", "bob"), "451 4.4.1", "451 4.4.1")

	// Later mail of the same outage is not held at all.
	if deadline := h.holdDeadline("be1"); deadline.IsZero() || time.Now().Before(deadline) {
		t.Errorf("mail is held until %v", deadline)
	}
}

func TestHeldMailIsDroppedWhenTheClientLeaves(t *testing.T) {
	t.Parallel()
	h, be1, _ := expectingFailover(t, time.Minute)
	be1.stop()
	m := h.session(t).submit("alice")
	m.send("QUIT\r\n")
	h.awaitHeld(t, 1)

	m.conn.Close()
	h.awaitHeld(t, 0)
}

func TestShutdownDefersHeldMail(t *testing.T) {
	t.Parallel()
	h, be1, _ := expectingFailover(t, time.Minute)
	be1.stop()
	m := h.session(t).submit("alice")
	h.awaitHeld(t, 1)

	if err := h.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.expect(replyUnreachable.String())
}

// noIMAP fails every search for an earlier copy.
type noIMAP struct{ *backend.Set }

func (noIMAP) Dial(context.Context, mbox.Server, backend.Service) (*backend.Conn, error) {
	return nil, backend.ErrUnreachable
}

// A backend that dies after the final dot may have the message.
func TestUncertainMailIsRepeatedOnlyAtTheReplica(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, text, want string
		end              func(h *host, be1 *stub)
	}{
		{"failover", postfixReceived + testMessage, "250", func(h *host, _ *stub) { h.dir.set(active("user.alice", "be2")) }},
		{"restart", postfixReceived + testMessage, replyLost.String(), func(_ *host, be1 *stub) { be1.on(nil) }},
		{"no queue ID", testMessage, replyLost.String(), nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			h, be1, _ := expectingFailover(t, time.Minute)
			h.cfg.IMAP = noIMAP{h.set}
			died := make(chan struct{})
			be1.on(func(s *stubSession, verb, line string) (string, bool) {
				select {
				case <-died:
					return refuseConnections(s, verb, line)
				default:
				}
				if verb == "." {
					close(died)
				}
				return hangUp, verb == "."
			})

			m := h.session(t)
			m.begin("alice")
			m.send(c.text + ".\r\n")
			if c.end != nil {
				h.awaitHeld(t, 1)
				c.end(h, be1)
			}
			m.expect(c.want)
		})
	}
}
