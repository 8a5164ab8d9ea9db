package commit

import (
	"context"
	"fmt"
	"sync"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// share is how much of one of the leader's queues a request may fill. Learners leave room for their own removal.
func share(limit int, learner bool) int {
	if learner {
		return limit - limit/8
	}
	return limit
}

// admission bounds what waits on this node.
type admission struct {
	mu       sync.Mutex
	commands int
	octets   int
	freed    chan struct{}
}

func (a *admission) enter(ctx context.Context, commands, octets int) error {
	var timeout <-chan time.Time
	for {
		a.mu.Lock()
		if a.commands+commands <= maxQueue && a.octets+octets <= maxQueueBytes {
			a.commands += commands
			a.octets += octets
			a.mu.Unlock()
			return nil
		}
		freed := a.freed
		a.mu.Unlock()
		if timeout == nil {
			t := time.NewTimer(admissionWait)
			defer t.Stop()
			timeout = t.C
		}
		select {
		case <-freed:
		case <-timeout:
			return fmt.Errorf("%w (too many writes are waiting on this node)", mbox.ErrUnavailable)
		case <-ctx.Done():
			return fmt.Errorf("%w (%v)", mbox.ErrUnavailable, ctx.Err())
		}
	}
}

func (a *admission) leave(commands, octets int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.commands -= commands
	a.octets -= octets
	close(a.freed)
	a.freed = make(chan struct{})
}

// sizeOf estimates the octets that commands take in the log.
func sizeOf(cmds []fsm.Command) int {
	size := 0
	for _, c := range cmds {
		if w, ok := c.(fsm.MailboxWrite); ok {
			size += sizeOfWrite(&w.Write)
		} else {
			size += 256
		}
	}
	return size
}

func sizeOfWrite(w *mbox.Write) int {
	n := 64 + len(w.Name) + len(w.Location) + len(w.ACL) + len(w.By.ID) + len(w.By.Identity) + len(w.By.Peer)
	for _, s := range w.By.Servers {
		n += len(s) + 1
	}
	return n
}
