package relay

import (
	"context"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// The replica's own jobs can give a mailbox a higher modseq than it has on the backend. sync_client then copies its annotations and
// its folder modseq back, and for a shared mailbox Cyrus 3.6 lacks the lock for that, and crashes (sync_support.c,
// mailbox_full_update and update_mailbox_once; mboxlist.c, assert_namespacelocked). So the relay raises the backend's modseq.

// maxTouches limits the work after one crash. Each raises a modseq by one.
const maxTouches = 1000

// raiseSharedModSeqs takes the mailboxes that sync_client worked on when it crashed.
func (c *session) raiseSharedModSeqs(names []mbox.Name) {
	c.mu.Lock()
	repeated := c.failures.crashes.count >= refuseAfter
	c.mu.Unlock()

	names = slices.DeleteFunc(names, func(n mbox.Name) bool { return n == "" || !isShared(c.admin.Namespace(), string(n)) })
	if !repeated || len(names) == 0 {
		return
	}

	err := c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		copies, err := replica.States(ctx, names)
		if err != nil {
			return err
		}
		originals, err := backend.States(ctx, names)
		if err != nil {
			return err
		}
		return backend.Touch(ctx, touches(originals, copies))
	})
	if err != nil {
		c.host.Log.Warn("cannot raise the modseq of shared mailboxes", "backend", c.backend, "mailbox", names[0], "err", err)
	}
}

// touches lists each mailbox as often as it takes to pass its copy. A copy with more mail indicates a restore, and is left alone.
func touches(originals, copies []cyrusadmin.Folder) (names []mbox.Name) {
	byIdentity := map[string]cyrusadmin.Folder{}
	for _, f := range copies {
		byIdentity[f.Identity()] = f
	}

	var further []mbox.Name
	for _, f := range originals {
		copied, ok := byIdentity[f.Identity()]
		if !ok || copied.LastUID > f.LastUID {
			continue
		}

		names = append(names, f.Name) // which also sets the folder modseq
		for n := f.ModSeq; n < copied.ModSeq && len(further) < maxTouches; n++ {
			further = append(further, f.Name)
		}
	}
	return append(names, further...)
}
