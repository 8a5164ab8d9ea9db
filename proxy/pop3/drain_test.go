package pop3

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"murder/internal/backend"
)

// A client that gets no reply to QUIT assumes that its messages were not deleted.
func TestDrainWaitsForTheReplyToQuit(t *testing.T) {
	quit, drained := make(chan struct{}), make(chan struct{})
	m, ports := alices(t, maildrop("alice", func(p *peer) {
		p.Want("QUIT$")
		close(quit)
		<-drained
		// Like pop3d over TLS, send no reply if the input has ended.
		p.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		if _, err := p.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			p.Send("+OK\r\n")
		}
	}))
	var set *backend.Set
	_, dial := start(t, m, ports, func(c *Config) { set = c.Backends.(*backend.Set) })
	c := dial()
	c.Ask("USER alice\r\nPASS secret", "+OK", "+OK", "+OK")
	c.Send("QUIT\r\n")
	<-quit
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if set.Drain(ended, "be1") == nil {
		t.Error("Drain did not wait for the backend")
	}
	close(drained)
	c.Want("+OK$")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := set.Drain(ctx, "be1"); err != nil {
		t.Errorf("after the reply: %v", err)
	}
}
