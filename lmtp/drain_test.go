package lmtp

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"
)

// A message that is stored but not acknowledged arrives twice after a switchover.
func TestDrainWaitsForTheReply(t *testing.T) {
	h, be1, _ := two(t, func(*hostConfig) {})
	be1.on(func(s *stubSession, verb, _ string) (string, bool) {
		if verb != "." {
			return "", false
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if h.set.Drain(ctx, "be1") == nil {
			t.Error("Drain did not wait for the delivery")
		}
		// Like lmtpd over TLS, send no reply if the input has ended.
		s.conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		_, err := s.in.Peek(1)
		s.conn.SetReadDeadline(time.Time{})
		return hangUp, errors.Is(err, io.EOF)
	})
	outcome(t, h.session(t).deliver(testMessage, "alice"), "250")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := h.set.Drain(ctx, "be1"); err != nil {
		t.Errorf("after the reply: %v", err)
	}
}
