package relay

import (
	"context"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A mailbox has 128 slots for keywords. Only cyr_expire -t frees one, and that is not replicated, so the replica can run out of them
// (mailbox.c, mailbox_user_flag). An operator must then run it there. It keeps the keywords that messages still have, and after a
// backlog their removal is part of the refused change. So the relay replicates that removal first.

// lacksKeywordSlot relies on the one way in which a well-formed record fails to parse (sync_support.c, sync_mailbox_compare_update).
func (f *failure) lacksKeywordSlot() bool {
	return f != nil && f.Kind == "APPLY MAILBOX" && (strings.HasPrefix(f.reply, "NO IMAP_PROTOCOL_ERROR") || f.reply == tooManyKeywords)
}

func (c *session) removeOldKeywords(name mbox.Name) {
	err := c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		original, used, err := backend.Keywords(ctx, name)
		if err != nil {
			return err
		}
		copied, changed, err := replica.WithOnlyKeywords(ctx, name, used)
		behind := copied.Identity() == original.Identity() && copied.ModSeq < original.ModSeq
		if err != nil || !behind || len(changed) == 0 {
			return err
		}

		return replica.Apply(ctx, copied, changed)
	})
	if err != nil {
		c.host.Log.Warn("cannot remove old keywords on the replica", "backend", c.backend, "mailbox", name, "err", err)
	}
}
