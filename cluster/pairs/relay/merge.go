package relay

import (
	"context"
	"maps"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// To merge two copies of a folder, sync_client gives each of the replica's keywords a slot on the backend (sync_support.c,
// mailbox_update_loop). That can fail after cyr_expire -t, and the replica then refuses nothing. The repair is the same as if it had.

const (
	// spareSlots are those that users cannot fill (mailbox.c, _too_many_flags).
	spareSlots      = 28
	tooManyKeywords = "the two copies together have too many keywords"
)

// followMerge takes a command before it is forwarded. A merge that succeeds ends with a lookup of its folder.
func (c *session) followMerge(r csync.Request) {
	name := c.merging
	switch r.Kind {
	case "GET FULLMAILBOX":
		c.merging = r.Mailbox
		return
	case "GET FETCH", "APPLY EXPUNGE":
		return
	}

	c.merging = ""
	if name != "" && r.Mailbox != name && c.countOldKeywords(mbox.Name(name)) > spareSlots {
		c.dialogue.blame(&failure{csync.Request{Kind: "APPLY MAILBOX", Mailbox: name}, tooManyKeywords})
	}
}

// countOldKeywords counts those that only the replica's messages have. It returns 0 after an error, and sync_client retries.
func (c *session) countOldKeywords(name mbox.Name) (count int) {
	_ = c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		_, used, err := backend.Keywords(ctx, name)
		if err != nil {
			return err
		}
		_, old, err := replica.Keywords(ctx, name)
		if err != nil {
			return err
		}

		maps.DeleteFunc(old, func(keyword string, _ bool) bool { return used[keyword] })
		count = len(old)
		return nil
	})
	return count
}

// blame records a failure that no response has shown.
func (d *dialogue) blame(f *failure) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failure = f
}
