package mupdate

import (
	"context"
	"sync"
	"testing"
	"time"

	"murder/internal/listen"
	"murder/internal/mbox"
)

// delayed is a directory that calls wait before each write.
type delayed struct {
	*memory
	wait func()
}

func (d *delayed) Write(ctx context.Context, writes []mbox.Write) ([]mbox.Verdict, error) {
	d.wait()
	return d.memory.Write(ctx, writes)
}

// The time that the server takes for RESERVE, as during an election, is not the client's silence.
func TestDismissLetsSlowChangesFinish(t *testing.T) {
	t.Parallel()
	dir := &delayed{memory: newMemory()}
	s := startServer(t, testConfig(t, dir))
	dismissed := make(chan error, 1)
	dir.wait = sync.OnceFunc(func() {
		go func() { dismissed <- s.Dismiss(t.Context()) }()
		time.Sleep(s.settle + listen.Grace)
	})
	busy, idle := loggedIn(t, s, "any"), loggedIn(t, s, "any")
	do := func(d *dialogue, command string) {
		t.Helper()
		d.send("A1 " + command + "\r\n")
		if err := d.until("A1 OK"); err != nil {
			t.Fatalf("%s: %v", command, err)
		}
	}
	do(idle, "NOOP")

	do(busy, `RESERVE "user.jane" "be1!default"`)
	do(busy, `ACTIVATE "user.jane" "be1!default" ""`)
	busy.nc.Close()
	if got, err := idle.line(); got != `* BYE "shutting down"` {
		t.Errorf("an idle session got %q, %v", got, err)
	}
	idle.nc.Close()

	if err := <-dismissed; err != nil {
		t.Error(err)
	}
	do(loggedIn(t, s, "any"), "NOOP")
}
