package cyrusadmin

import (
	"context"
	"sync"

	"murder/internal/mbox"
)

// changes has what an operation may have changed on each server.
type changes struct {
	mu       sync.Mutex
	byServer map[mbox.Server][]mbox.Stored
}

type changesKey struct{}

// Track runs an operation, and returns what any client has changed with its context. That includes commands that have failed,
// because a response can be lost. It omits the commands that only maintain copies, and what an inner Track has returned.
func Track(ctx context.Context, run func(context.Context)) map[mbox.Server][]mbox.Stored {
	all := &changes{byServer: map[mbox.Server][]mbox.Stored{}}
	run(context.WithValue(ctx, changesKey{}, all))
	return all.byServer
}

// NoteChange adds to the result of Track. The methods that change something call it themselves. An empty kind is new mail.
func (c *Client) NoteChange(ctx context.Context, kind mbox.ChangeKind, name mbox.Name) {
	if all, tracked := ctx.Value(changesKey{}).(*changes); tracked {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.byServer[c.conn.Server] = append(all.byServer[c.conn.Server], mbox.Stored{Mailbox: name, Change: kind})
	}
}
