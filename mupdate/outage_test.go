package mupdate

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"murder/internal/mbox"
)

// leaderless is a directory that counts the barriers with a short deadline.
type leaderless struct {
	*memory
	elected atomic.Bool
	short   atomic.Int32
}

func (d *leaderless) Barrier(ctx context.Context) (uint64, error) {
	if deadline, _ := ctx.Deadline(); time.Until(deadline) <= outageWait {
		d.short.Add(1)
	}
	if !d.elected.Load() {
		return 0, mbox.ErrUnavailable
	}
	return d.memory.Barrier(ctx)
}

func TestFindWaitsOncePerOutage(t *testing.T) {
	t.Parallel()
	dir := &leaderless{memory: newMemory()}
	cfg := testConfig(t, dir)
	cfg.Upstream, cfg.NoopTimeout, cfg.CommandTimeout = "cluster.example", time.Hour, time.Hour
	s := startServer(t, cfg)
	reader, push := loggedIn(t, s, "any"), loggedIn(t, s, "any")
	do := func(d *dialogue, command, status string, short int32) {
		t.Helper()
		d.send("A1 " + command + "\r\n")
		if err := d.until("A1 " + status); err != nil {
			t.Fatal(err)
		}
		if got := dir.short.Swap(0); got != short {
			t.Errorf("%s: %d shortened barriers, want %d", command, got, short)
		}
	}

	do(reader, `FIND "user.a"`, "OK", 0)
	do(reader, `FIND "user.b"`, "OK", 1)
	do(push, `LIST "b1!"`, "NO", 0)
	do(push, `FIND "user.c"`, "NO", 0)

	dir.elected.Store(true)
	s.outage.wg.Wait()
	do(reader, `FIND "user.d"`, "OK", 0)
}
