package lmtp

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"murder/internal/backend"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

var errNoReplica = errors.New("no replica")

// replicas makes every backend synchronous. Each Confirm sends a channel on which it waits for its result.
type replicas struct {
	down    atomic.Bool
	writes  atomic.Int32 // calls of Admit
	waiting map[mbox.Server]chan chan error
}

func (r *replicas) Synchronous(mbox.Server) bool { return true }

func (r *replicas) Admit(server mbox.Server) error {
	r.writes.Add(1)
	return r.WouldAdmit(server)
}

func (r *replicas) WouldAdmit(mbox.Server) error {
	if r.down.Load() {
		return errNoReplica
	}
	return nil
}

func (r *replicas) Confirm(ctx context.Context, server mbox.Server, _ []mbox.Stored) (bool, error) {
	result := make(chan error)
	r.waiting[server] <- result
	select {
	case err := <-result:
		return false, err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// replicated has one connection to each backend.
func replicated(t *testing.T, options ...func(*hostConfig)) (h *host, be1 *stub, r *replicas) {
	r = &replicas{waiting: map[mbox.Server]chan chan error{"be1": make(chan chan error, 9), "be2": make(chan chan error, 9)}}
	h, be1, _ = two(t, func(c *hostConfig) {
		c.Replication, c.Limits.BackendConns = r, 1
		for _, option := range options {
			option(c)
		}
	})
	return h, be1, r
}

// submit sends a message, and leaves the replies to it unread.
func (m *mta) submit(rcpts ...string) *mta {
	m.begin(rcpts...)
	m.send(testMessage + ".\r\n")
	return m
}

func TestEachBackendIsConfirmedOnce(t *testing.T) {
	h, be1, r := replicated(t)
	be1.on(func(_ *stubSession, verb, line string) (string, bool) {
		return "452 4.2.2 Over quota", verb == "RCPT" && strings.Contains(line, "u1")
	})
	m := h.session(t).submit("u1", "alice", "bob", "alice+Work", "carol")
	m.expect("452 4.2.2")

	first, second := <-r.waiting["be1"], <-r.waiting["be2"]
	first <- errNoReplica
	second <- nil
	m.expect(replyUnconfirmed.String(), "250 2.1.5 Ok SESSIONID=<be2>", replyUnconfirmed.String(), "250")
	if n := len(be1.delivered()); n != 1 {
		t.Errorf(safety.Violation+"be1 got the message %d times", n)
	}

	m.submit("alice")
	<-r.waiting["be1"] <- nil
	m.expect("250")
	if total, _ := be1.numbers(); total != 1 || h.set.Broken("be1", backend.LMTP) {
		t.Errorf("the failure counted against be1, which has had %d connections", total)
	}
}

func TestReplyBeforeABackendFailsIsConfirmed(t *testing.T) {
	h, be1, r := replicated(t)
	be1.on(func(_ *stubSession, verb, _ string) (string, bool) { return "250 2.1.5 Ok\n421 4.3.2 Bye", verb == "." })
	m := h.session(t).submit("alice", "u1")
	<-r.waiting["be1"] <- errNoReplica
	m.expect(replyUnconfirmed.String(), "451")
}

func TestNothingIsStoredWithoutAReplica(t *testing.T) {
	h, be1, r := replicated(t)
	m := h.session(t)
	for range 2 { // the second time, the backend has got the envelope ahead
		m.begin("alice")
		r.down.Store(true)
		m.say(testMessage+".", replyNoReplica.String())

		m.say("MAIL FROM:<>", "250")
		m.say("RCPT TO:<alice>", replyNoReplica.String())
		m.say("RSET", "250")
		writes := r.writes.Load()
		if code, _, err := h.ProbeRecipient(t.Context(), "alice"); code != 451 {
			t.Errorf("the probe got %d, %v", code, err)
		}
		if r.writes.Load() != writes {
			t.Error("the probe was counted as a write")
		}

		r.down.Store(false)
		m.submit("alice")
		<-r.waiting["be1"] <- nil
		m.expect("250")
	}
	if n := len(be1.delivered()); n != 2 {
		t.Errorf(safety.Violation+"be1 has stored %d messages, want 2", n)
	}
}

func TestHoldsWaitForTheReplica(t *testing.T) {
	h, _, r := replicated(t, asOnlyBackend)
	slow := h.session(t).submit("alice")
	result := <-r.waiting["be1"]

	other := h.session(t).submit("u1") // over the same connection
	<-r.waiting["be1"] <- nil
	other.expect("250")

	list := h.Occupants(func(name mbox.Name) bool { return name == "user.alice" })
	if len(list) != 1 || list[0].Gone() || h.Occupants(func(name mbox.Name) bool { return name != "user.alice" }) != nil {
		t.Fatalf("%d occupants, want only the waiting delivery", len(list))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
	defer cancel()
	if h.set.Drain(ctx, "be1") == nil {
		t.Error("Drain did not wait for the delivery")
	}

	result <- nil
	slow.expect("250")
	if err := h.set.Drain(t.Context(), "be1"); err != nil || !list[0].Gone() {
		t.Errorf("the delivery still delays a hold: %v", err)
	}
}

func TestPlaceOfADelivery(t *testing.T) {
	find := func(name mbox.Name) locate.Status {
		if name == "user.kim.work" {
			return locate.Found
		}
		return locate.NotFound
	}
	for _, c := range []struct {
		path         string
		folder, want mbox.Name
		subtree      bool
	}{
		{"kim", "user.kim", "user.kim", false},
		{"kim+work", "user.kim.work", "user.kim.work", false},
		{"kim+WORK", "user.kim.WORK", "user.kim", true},
		{"kim+a!b", "user.kim", "user.kim", true},
	} {
		got := placeOf(Route{Target: Target{Name: "user.kim", Folder: c.folder}, Path: c.path}, find)
		if got != (mbox.Stored{Mailbox: c.want, Delivered: true, Subtree: c.subtree}) {
			t.Errorf(safety.Violation+"%s: got %+v", c.path, got)
		}
	}
}
