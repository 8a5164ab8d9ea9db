package relay

import (
	"strings"
	"time"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
)

// idleSleep is how long sync_client sleeps if it finds no log file (sync_client.c, do_daemon_work).
const idleSleep = 100 * time.Millisecond

func beginsBarrier(r csync.Request) bool {
	return r.Kind == "APPLY UNSUB" && r.User == MarkerUser && strings.HasPrefix(r.Mailbox, barrierPrefix)
}

func isBarrier(r csync.Request) bool {
	return beginsBarrier(r) || r.Kind == cyrusadmin.BarrierEnd && r.User == cyrusadmin.BarrierUser
}

// readBarrier takes a command for which isBarrier holds.
func (c *session) readBarrier(r csync.Request) {
	b := c.barriersOf(c.backend)
	if beginsBarrier(r) {
		b.update(func() {
			gap := b.log.begin(&c.barrier, r.Mailbox)
			if gap && c.verifies(c.backend) {
				b.suspected.addLost(unwritableLog)
			}
		})
		return
	}
	if !c.barrier.rolling {
		return
	}

	if err := c.awaitSharedRenames(); err != nil {
		return // the barrier is repeated
	}
	renamed := c.mayHaveRenamed()
	b.flushes.changes.Add(1)
	b.update(func() { b.log.end(&c.barrier, renamed) })
}

// awaitNextBarrier delays the response that ends a log file, so that sync_client finds the next one instead of going to sleep.
// The clients that have just been released would otherwise all wait for that sleep.
func (c *session) awaitNextBarrier() {
	b, limit := c.barriersOf(c.backend), time.After(idleSleep)
	for {
		b.mu.Lock()
		logged, advanced := b.log.answered > b.log.arrived, b.advanced
		b.mu.Unlock()
		if logged {
			return
		}

		select {
		case <-advanced:
		case <-limit:
			return
		case <-c.ctx.Done():
			return
		}
	}
}
