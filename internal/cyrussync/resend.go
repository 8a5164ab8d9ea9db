package cyrussync

import (
	"context"

	"murder/internal/mbox"
)

// Resend makes the target replicate those folders of a move's copy that its replica lacks, as after a rejoin or the replica's
// cyr_expire. The leader's comparison does not find them, because the map has no such copy. Cyrus logs a folder whose state is
// applied, even if that is unchanged (sync_support.c, sync_apply_mailbox; mailbox.c, mailbox_unlock_index).
func (p *Pair) Resend(ctx context.Context, root mbox.Name) error {
	replica, err := p.Site.Dialer.Dial(ctx, p.peers(server(p.Target)).Replica)
	if err != nil {
		return err
	}
	defer replica.Close()

	folders, err := p.Target.Folders(ctx, root)
	if err != nil {
		return at(p.Target, err)
	}
	there, err := replica.States(ctx, names(folders))
	if err != nil {
		return at(replica, err)
	}

	copies := byUniqueID(there)
	for _, f := range folders {
		if copied, ok := copies[f.UniqueID]; ok && copied.LastUID >= f.LastUID {
			continue
		}
		if err := p.Target.Apply(ctx, f.Replacing(f), nil); err != nil {
			return at(p.Target, err)
		}
	}
	return nil
}
