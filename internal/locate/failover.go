package locate

import (
	"context"
	"time"

	"murder/internal/mbox"
)

// Expediter is a Directory that can have a failover switch a mailbox ahead of the others.
type Expediter interface {
	// Expedite requests that for a mailbox on a fenced backend, and reports whether it is worth waiting for. It does not
	// block, and is called repeatedly during the wait.
	Expedite(mbox.Name) (soon bool)
}

// AwaitFailover waits up to SessionWait for a mailbox to leave a fenced backend, and reports whether it has.
func (l Locator) AwaitFailover(ctx context.Context, name mbox.Name) bool {
	failover, ok := l.Directory.(Expediter)
	switched := func() bool { return In(l.Directory.View(), name).Status != Fenced }

	for deadline := time.Now().Add(SessionWait); ok && !switched(); {
		ok = failover.Expedite(name) && l.keepWaiting(ctx, deadline)
	}
	return switched()
}
