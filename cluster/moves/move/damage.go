package move

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/service/jobs"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// Failures that belong to one folder. XFER would fail on them too, but with the user locked out and without naming the folder.

// checkDamage fails if the source cannot read a folder or a message. round is the last one of the copy.
func (w *worker) checkDamage(ctx context.Context, round cyrussync.Round) error {
	damaged := func(name mbox.Name, what string) error {
		naming, err := w.pair.Source.Naming(ctx)
		if err != nil {
			return err
		}
		// Cyrus: mailbox.c, mailbox_reconstruct_compare_update, only reports a changed file without -R, which gives it a new UID.
		return fmt.Errorf("%s cannot read %s: restore the file from its replica or a backup; "+
			"only if neither has it, run there: %s", w.From, what+string(name),
			admin.CyrusCommand("reconstruct", "-G -R --", admin.ShellWord(naming.External(name))))
	}
	if len(round.Unreadable) > 0 { // a message may only have been expunged meanwhile
		again, err := w.pair.Copy(ctx, w.Name, w.mayCopyLarge)
		if err != nil {
			return err
		}
		for _, m := range again.Unreadable {
			if slices.Contains(round.Unreadable, m) {
				return damaged(m.Folder, fmt.Sprintf("the message with UID %d in ", m.UID))
			}
		}
	}
	// Cyrus: sync_support.c, sync_mailbox_byentry, silently omits a mailbox that it cannot open.
	var unseen []mbox.Name
	for _, e := range records(w.host.State(), w.ns, w.Name) {
		if e.Location.Server() == w.From && e.State == mbox.Active && !round.Read[e.Name] {
			unseen = append(unseen, e.Name)
		}
	}
	for _, name := range unseen {
		if _, err := w.pair.Source.Folder(ctx, name); !errors.Is(err, cyrusadmin.ErrNoMailbox) && refusalText(err) == "" {
			continue
		}
		answers, err := presence(ctx, w.pair.Source, []mbox.Name{name})
		if err != nil {
			return err
		}
		if answers[0].Presence == cyrusadmin.Present {
			return damaged(name, "the folder ")
		}
	}
	return nil
}

// maxDrops is how often a connection may end at the same folder while both backends are up.
const maxDrops = 3

// countDrop is called when a connection has ended and both backends accept a new one. Cyrus exits on content that it cannot
// store, such as a script that needs an extension which it lacks (sync_support.c, sync_apply_mailbox).
func (w *worker) countDrop(err error) error {
	failed, ok := errors.AsType[*cyrussync.FolderError](err)
	if !ok {
		return nil
	}
	if at := crc32.ChecksumIEEE([]byte(failed.Folder)); at != w.DroppedAt {
		w.DroppedAt, w.Drops = at, 0
	}
	if w.Drops++; w.Drops < maxDrops {
		return nil
	}
	w.Drops = 0
	return jobs.Permanent(fmt.Errorf("the connection ended %d times while %s was copied, although both backends are up: "+
		"the log of %s has the cause, such as a keyword or a Sieve extension that it does not accept", maxDrops, failed.Folder, w.To))
}
