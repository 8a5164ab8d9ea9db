package cyrusadmin

import (
	"context"
	"crypto/sha1"
	"fmt"
	"io"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// testFileSize is more than the few blocks that a full file system often has left.
const testFileSize = 256 << 10

const partitionEntry = "/shared/vendor/cmu/cyrus-imapd/partition"

// TryOpen opens a mailbox for writing, as SELECT and a delivery do, but changes nothing. It returns the partition, or ""
// if the server names none.
//
// Cyrus: annotate.c, annotate_state_set_scope, calls mailbox_open_iwl also to read an annotation.
func (c *Client) TryOpen(ctx context.Context, name mbox.Name) (partition string, err error) {
	ext, err := c.external(name)
	if err != nil {
		return "", err
	}

	untagged, err := c.conn.RunContext(ctx, "GETMETADATA "+imapwire.Astring(string(ext))+" "+partitionEntry)
	for _, line := range untagged {
		_, value, found := strings.CutLast(line, partitionEntry) // the mailbox's name can contain it too
		if found && !strings.HasSuffix(line, " NIL)") {
			partition = strings.Trim(value, `" ()`)
		}
	}
	return partition, err
}

// TryStore writes a temporary file on a partition, outside any mailbox, and removes it. The partition must exist.
//
// Cyrus: if dlist.c, reservefile, fails, sync_parseline skips the rest of the line, so the file has no line end.
// imapd.c, cmdloop, then responds with BAD.
func (c *Client) TryStore(ctx context.Context, partition string) error {
	text := strings.Repeat("x", testFileSize)
	file := Record{GUID: fmt.Sprintf("%x", sha1.Sum([]byte(text)))}

	var refusal error
	remember := func(err error) error { // returning it would close the connection
		refusal = err
		return nil
	}
	err := c.Stage(ctx, partition, remember, func(put func(Record, int64, io.Reader) error) error {
		return put(file, testFileSize, strings.NewReader(text))
	})
	if err != nil {
		return err
	}

	if err := c.Unstage(ctx); err != nil {
		return err
	}
	return refusal
}
