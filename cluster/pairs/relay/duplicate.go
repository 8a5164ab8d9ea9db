package relay

import (
	"context"
	"errors"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A replica does not refuse a folder whose name belongs to one that never had mail. It replaces that, without checking that the
// unique ID is free (sync_support.c, sync_apply_mailbox). After a missed rename, two names then share one directory, replication
// stops, and deleting either name would destroy both. So the relay does the rename first, or else does not forward the command.

var errDuplicateID = errors.New("IMAP_MAILBOX_MOVED: the replica has its unique ID under another name")

func (l *lookup) addID(listed csync.Request) {
	if l.ids == nil || len(l.ids) >= maxListed {
		l.ids = map[string]string{}
	}
	l.ids[listed.Mailbox] = listed.UniqueID
}

func (l *lookup) hasListed(r csync.Request) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ids[r.Mailbox] == r.UniqueID
}

// preventDuplicateID takes a command before it is forwarded. It costs one query for each new folder.
func (c *session) preventDuplicateID(r csync.Request) error {
	if r.Kind != "APPLY MAILBOX" || c.lookup.hasListed(r) {
		return nil
	}
	if duplicates := c.wouldDuplicate(r); !duplicates {
		return nil
	}

	f := &failure{r, errDuplicateID.Error()}
	c.placeFailed(f)
	if duplicates := c.wouldDuplicate(r); !duplicates {
		return nil
	}
	c.backOff(f)
	return errDuplicateID
}

// wouldDuplicate is false after an error, so that replication does not depend on the replica's imapd.
func (c *session) wouldDuplicate(r csync.Request) (duplicates bool) {
	_ = c.query(c.ctx, c.replica, func(ctx context.Context, replica *cyrusadmin.Client) error {
		if !replica.HasSieveFolders() { // before Cyrus 3.6, each name has its own directory
			return nil
		}
		occupants, err := replica.States(ctx, []mbox.Name{mbox.Name(r.Mailbox)})
		if err != nil || len(occupants) == 0 || occupants[0].LastUID > 0 || occupants[0].UniqueID == r.UniqueID {
			return err
		}

		copies, err := replica.FoldersByID(ctx, []string{r.UniqueID})
		duplicates = len(copies) > 0
		return err
	})
	return duplicates
}
