package lmtp

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/internal/backend"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// dialCounter counts the connections for deliveries to be2. The stub's own count includes the probes for a hang.
type dialCounter struct {
	Backends
	be2 atomic.Int64
}

func (d *dialCounter) Dial(ctx context.Context, server mbox.Server, svc backend.Service) (*backend.Conn, error) {
	if server == "be2" {
		d.be2.Add(1)
	}
	return d.Backends.Dial(ctx, server, svc)
}

// patient leaves hang detection as the only way out of a wait.
func patient(c *hostConfig) {
	c.Limits = Limits{SpoolFloor: -1, BackendConns: 2, BackendWait: time.Hour, SignOn: time.Hour, Envelope: time.Hour, Reply: time.Hour}
}

// submit sends a message for alice on each of n new connections, without waiting for the outcome.
func submit(t *testing.T, h *host, n int) (mtas []*mta) {
	for range n {
		m := h.session(t)
		m.send("MAIL FROM:<s@example.org>\r\nRCPT TO:<alice>\r\nDATA\r\n")
		m.expect("250", "250", "354")
		mtas = append(mtas, m)
	}
	for _, m := range mtas {
		m.send(testMessage + ".\r\n")
	}
	return mtas
}

func TestHungBackendFreesTheMTA(t *testing.T) {
	t.Parallel()
	h, be1, _ := two(t, patient)
	outcome(t, h.session(t).deliver(testMessage, "alice"), "250") // leaves a connection in the pool
	resume := make(chan struct{})
	be1.on(func(*stubSession, string, string) (string, bool) {
		select {
		case <-resume:
		case <-t.Context().Done():
		}
		return "", false
	})
	mtas := submit(t, h, 6) // one in its envelope, one before the greeting, four in the queue
	for _, m := range mtas {
		m.expect("451")
	}
	for !h.set.Hung("be1", backend.LMTP) {
		time.Sleep(time.Millisecond)
	}
	m := mtas[0]
	m.say("MAIL FROM:<s@example.org>", "250")
	m.say("RCPT TO:<alice>", "451")
	m.say("RSET", "250")
	outcome(t, m.deliver(testMessage, "bob"), "250")

	close(resume)
	for h.set.Hung("be1", backend.LMTP) {
		time.Sleep(time.Millisecond)
	}
	outcome(t, m.deliver(testMessage, "alice"), "250")
	if n := len(be1.delivered()); n != 2 {
		t.Errorf("%s%d messages stored, want the 2 that were acknowledged", safety.If(!t.Failed() && n < 2), n)
	}
}

// The backend greets, but stores nothing. Its queue is deferred; the deliveries that it has received are not.
func TestStalledDiskEmptiesTheQueue(t *testing.T) {
	t.Parallel()
	h, be1, _ := two(t, patient)
	resume, arrived := make(chan struct{}), make(chan struct{}, 2)
	be1.on(func(_ *stubSession, verb, _ string) (string, bool) {
		if verb == "." {
			arrived <- struct{}{}
			select {
			case <-resume:
			case <-t.Context().Done():
			}
		}
		return "", false
	})
	stuck := submit(t, h, 2)
	<-arrived
	<-arrived
	for _, m := range submit(t, h, 3) {
		m.expect("451")
	}
	close(resume)
	for _, m := range stuck {
		m.expect("250")
	}
}

// The last message waits longer than it takes to detect a hang.
func TestSlowBackendKeepsItsQueue(t *testing.T) {
	t.Parallel()
	h, be1, _ := two(t, patient)
	var stored atomic.Int64
	be1.on(func(_ *stubSession, verb, _ string) (string, bool) {
		if verb == "." {
			time.Sleep(300 * time.Millisecond)
			stored.Add(1)
		}
		return "", false
	})
	for i, m := range submit(t, h, 22) {
		if got := m.reply(); !strings.HasPrefix(got, "250") {
			t.Errorf("%smessage %d, after %d were stored: %s", safety.IfReply(got, "250"), i, stored.Load(), got)
		}
	}
}

// A backend at its maxchild greets no further connection. Mail continues over the one that it has.
func TestFullBackendIsNotHung(t *testing.T) {
	t.Parallel()
	h, be1, _ := two(t, patient)
	outcome(t, h.session(t).deliver(testMessage, "alice"), "250")
	dialed := make(chan struct{})
	noteDial := sync.OnceFunc(func() { close(dialed) })
	be1.on(func(_ *stubSession, verb, _ string) (string, bool) {
		switch verb {
		case "":
			noteDial()
			<-t.Context().Done()
		case ".":
			select {
			case <-dialed:
			case <-t.Context().Done():
			}
		}
		return "", false
	})
	for _, m := range submit(t, h, 2) {
		m.expect("250")
	}
	outcome(t, h.session(t).deliver(testMessage, "alice"), "250")
}
