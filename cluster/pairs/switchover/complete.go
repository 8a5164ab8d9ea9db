package switchover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/pairs/diff"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// complete gives a replica with equal mailboxes what it lacks outside them. Users keep working.
func (w *worker) complete(ctx context.Context, p pair) error {
	v := w.host.State()
	for _, scopes := range diff.Scopes(v, p.backend.Namespace(), w.From, p.quotaRoots, true) {
		if err := w.task.Continue(); err != nil {
			return err
		}
		if err := cyrusadmin.CopySettings(ctx, p.backend, p.replica, scopes); err != nil {
			return fmt.Errorf("copying quotas, subscriptions and seen state: %w", err)
		}
	}
	return w.relinkScripts(ctx, p.replica, mailboxesAt(v, w.From))
}

// relinkScripts applies RelinkScript to the mailboxes that hold Sieve scripts. A second call skips those that are unchanged,
// because a delivery would miss the link while Cyrus replaces it.
func (w *worker) relinkScripts(ctx context.Context, c *cyrusadmin.Client, names []mbox.Name) error {
	if !c.HasSieveFolders() {
		return nil
	}
	folders, err := c.States(ctx, slices.DeleteFunc(names, func(name mbox.Name) bool { return !strings.HasSuffix(string(name), ".#sieve") }))
	for _, f := range folders {
		if w.linked[f.Name] == f.ModSeq {
			continue
		}
		if err := w.task.Continue(); err != nil {
			return err
		}
		if err := c.RelinkScript(ctx, f.Name); err == nil {
			w.linked[f.Name] = f.ModSeq
		} else if !errors.Is(err, cyrusadmin.ErrNoMailbox) && !errors.Is(err, cyrusadmin.ErrChecksum) { // changed meanwhile
			return fmt.Errorf("activating the script in %s on %s: %w", f.Name, w.To, err)
		}
	}
	return err
}
