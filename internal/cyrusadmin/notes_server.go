package cyrusadmin

import (
	"cmp"
	"context"
	"strings"

	"murder/internal/imapclient"
)

// A server note is text that belongs to no mailbox: the server's private /comment of a user who does not exist. Cyrus replicates
// it through the sync log, and stores it without connecting to MUPDATE (annotate.c, write_entry).
const serverNoteUser = noteUser + "-"

// MaxServerNote is the greatest length of a server note.
const MaxServerNote = noteChunk

// HasServerNotes reports whether the backend runs Cyrus 3.6 or later. A replica with 3.2 refuses the removal of a server's
// annotation (sync_support.c, sync_apply_unannotation), which would stop replication.
func (c *Client) HasServerNotes() bool { return c.HasSieveFolders() }

// ServerNotes returns the server notes whose keys have a prefix.
func (c *Client) ServerNotes(ctx context.Context, prefix string) (map[string]string, error) {
	notes := map[string]string{}
	err := c.eachServerAnnotation(ctx, func(a Annotation) {
		if strings.HasPrefix(a.UserID, serverNoteUser+prefix) {
			notes[strings.TrimPrefix(a.UserID, serverNoteUser)] = a.Value
		}
	})
	return notes, err
}

func (c *Client) eachServerAnnotation(ctx context.Context, each func(Annotation)) error {
	return c.sync(ctx, syncCommand(`SYNCGET ANNOTATION ""`), func(kind string, d *dlist) error {
		if kind != "ANNOTATION" {
			return nil
		}
		a, err := readAnnotation(d)
		each(a)
		return err
	})
}

// SetServerNote stores a server note under a key, which must be a lower-case atom. An empty text removes it.
func (c *Client) SetServerNote(ctx context.Context, key, text string) error {
	return c.sync(ctx, serverNoteCommand(key, text), nil)
}

// RemoveServerNotes needs no round trip for each key, and continues after a refusal.
func (c *Client) RemoveServerNotes(ctx context.Context, keys []string) error {
	var refused error
	batch := imapclient.Batch{Window: 100, IdleTimeout: syncTimeout, Refused: func(_ int, refusal *imapclient.StatusError) error {
		refused = refusal
		return nil
	}}

	err := c.conn.StreamBatch(ctx, batch, func(send func(*imapclient.Command) error) error {
		for _, key := range keys {
			if err := send(serverNoteCommand(key, "")); err != nil {
				return err
			}
		}
		return nil
	})
	return cmp.Or(err, refused)
}

func serverNoteCommand(key, text string) *imapclient.Command {
	return syncCommand(`SYNCAPPLY ANNOTATION %%(MBOXNAME "" ENTRY /comment USERID %s VALUE %s)`, quote(serverNoteUser+key), quote(text))
}
