package cyrusadmin

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

const (
	// syncTimeout limits each read and write of a replication command, which may wait for a lock or delete a large folder.
	syncTimeout = 10 * time.Minute
	// windowBytes is how much of short commands is sent ahead. It fits the socket buffers.
	windowBytes = 32 << 10
	// uploadWindow is how many files are sent before the responses, one short line each, are read.
	uploadWindow = 256
)

// syncCommand returns a command whose strings have been formatted by quote.
func syncCommand(format string, args ...any) *imapclient.Command {
	return rawCommand(fmt.Appendf(nil, format, args...))
}

func rawCommand(text []byte) *imapclient.Command {
	cmd := new(imapclient.Command).Raw(int64(len(text)), bytes.NewReader(text))
	cmd.NonSync, cmd.IdleTimeout = true, syncTimeout
	return cmd
}

// sync runs a replication command and calls each, unless it is nil, with the name and value of every response.
func (c *Client) sync(ctx context.Context, cmd *imapclient.Command, each func(kind string, d *dlist) error) error {
	if err := c.checkGuard(); err != nil {
		return err
	}

	var handle func(*imapclient.Response) error
	if each != nil {
		in := bufio.NewReader(nil)
		handle = func(r *imapclient.Response) error { return readSyncResponse(in, r, each) }
	}
	return syncError(c.conn.Stream(ctx, cmd, handle))
}

func readSyncResponse(in *bufio.Reader, r *imapclient.Response, each func(kind string, d *dlist) error) error {
	in.Reset(r)
	d := &dlist{in: in}
	if err := d.expect("*"); err != nil {
		return err
	}
	kind, err := d.text()
	if err != nil {
		return err
	}
	return each(kind, d)
}

// syncError recognizes a missing mailbox. Cyrus: sync_support.c, sync_response.
func syncError(err error) error {
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok && strings.Contains(refusal.Text, "IMAP_MAILBOX_NONEXISTENT") {
		return ErrNoMailbox
	}
	return err
}

// HasSieveFolders reports whether the backend keeps Sieve scripts in a mailbox, as Cyrus does since 3.6.
func (c *Client) HasSieveFolders() bool { return c.conn.Caps.Has("X-SIEVE-MAILBOX") }

// enableSieveFolders makes #sieve a mailbox like any other for the rest of the session.
func (c *Client) enableSieveFolders(ctx context.Context) error {
	if c.sieveFolders || !c.HasSieveFolders() {
		return nil
	}
	err := c.sync(ctx, syncCommand("SYNCAPPLY CAPABILITIES (SIEVE-MAILBOX)"), nil)
	c.sieveFolders = err == nil
	return err
}

// Folders returns the state of all folders of the user whose inbox is root, deleted ones included, or of the one mailbox
// with any other name. They are sorted by name, root first. The root is read last, so if it is in the result, no XFER has
// taken the other folders away before they were read.
//
// It avoids SYNCGET USER, which is no read-only command. Cyrus: sync_support.c, sync_get_user, removes from the user's
// sieve directory all that is not in #sieve, and so the scripts of a user who has not been migrated since 3.4.
func (c *Client) Folders(ctx context.Context, root mbox.Name) ([]Folder, error) {
	var names []mbox.Name
	if root.IsInbox() {
		domain, local := root.Split()
		deleted := mbox.Name(cmp.Or(c.ns.Deleted, "DELETED")) + "." + local
		if domain != "" {
			deleted = mbox.Name(domain) + "!" + deleted
		}
		for _, parent := range []mbox.Name{root, deleted} {
			below, err := c.listBelow(ctx, parent)
			if err != nil {
				return nil, err
			}
			names = append(names, below...)
		}
	}
	return c.FoldersAmong(ctx, root, names)
}

// FoldersAmong is Folders for the root and the named folders only. Its cost does not depend on the size of the backend, where
// each LIST of an administrator reads all mailboxes (Cyrus: mboxlist.c, mboxlist_do_find).
func (c *Client) FoldersAmong(ctx context.Context, root mbox.Name, names []mbox.Name) ([]Folder, error) {
	names = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(n mbox.Name) bool { return n == root })
	folders, err := c.folders(ctx, append(names, root))
	if last := len(folders) - 1; last > 0 && folders[last].Name == root {
		folders = slices.Insert(folders[:last], 0, folders[last])
	}
	return folders, err
}

// listBelow returns the names below parent. It may include some that do not exist.
func (c *Client) listBelow(ctx context.Context, parent mbox.Name) (names []mbox.Name, err error) {
	n := Naming{c.ns}
	err = c.sync(ctx, syncCommand(`LIST "" %s`, quote(n.External(parent+".*"))), func(kind string, d *dlist) error {
		if kind != "LIST" {
			return nil
		}
		var ext mbox.Extern
		if err := cmp.Or(d.skip(), d.skip(), str(d, &ext)); err != nil { // after the attributes and the separator
			return err
		}
		for _, name := range n.Internal(ext) {
			if name.Below(parent) {
				names = append(names, name)
			}
		}
		if len(names) > maxMailboxes {
			return fmt.Errorf("%s has more than %d folders", parent, maxMailboxes)
		}
		return nil
	})
	return names, err
}

// Folder returns the state of one mailbox, or ErrNoMailbox. It waits while an XFER holds the owner's lock.
func (c *Client) Folder(ctx context.Context, name mbox.Name) (Folder, error) {
	folders, err := c.folders(ctx, []mbox.Name{name})
	if err != nil || len(folders) == 0 {
		return Folder{}, cmp.Or(err, ErrNoMailbox)
	}
	return folders[0], nil
}

func (c *Client) folders(ctx context.Context, names []mbox.Name) ([]Folder, error) {
	names, err := c.openable(ctx, names)
	if err != nil {
		return nil, err
	}
	return getFolders(ctx, c, "MAILBOXES", names)
}

// FoldersAsXfer returns a user's folders as an XFER to this backend reads them, without a listing. Call it only just before that
// XFER, which has the same side effect: see Folders.
func (c *Client) FoldersAsXfer(ctx context.Context, user mbox.UserID) ([]Folder, error) {
	return c.readFolders(ctx, syncCommand("SYNCGET USER %s", quote(user)))
}

func getFolders[K ~string](ctx context.Context, c *Client, by string, keys []K) (folders []Folder, err error) {
	for batch := range slices.Chunk(keys, syncBatch) {
		quoted := make([][]byte, len(batch))
		for i, name := range batch {
			quoted[i] = quote(name)
		}
		found, err := c.readFolders(ctx, syncCommand("SYNCGET %s (%s)", by, bytes.Join(quoted, []byte(" "))))
		if err != nil {
			return nil, err
		}
		folders = append(folders, found...)
	}
	return folders, nil
}

func (c *Client) readFolders(ctx context.Context, cmd *imapclient.Command) (folders []Folder, err error) {
	if err := c.enableSieveFolders(ctx); err != nil {
		return nil, err
	}
	err = c.sync(ctx, cmd, func(kind string, d *dlist) error {
		if kind != "MAILBOX" {
			return nil
		}
		var f Folder
		err := d.pairs(func(key string) error { return f.readField(d, key) })
		if f.exists() {
			folders = append(folders, f)
		}
		return err
	})
	return folders, err
}

// MessageCount returns how many messages a mailbox has, or ErrNoMailbox. Unlike STATUS, LIST needs no right in the ACL.
func (c *Client) MessageCount(ctx context.Context, name mbox.Name) (count uint32, err error) {
	ext, found := Naming{c.ns}.External(name), false
	err = c.sync(ctx, syncCommand(`LIST "" %s RETURN (STATUS (MESSAGES))`, quote(ext)), func(kind string, d *dlist) error {
		if kind != "STATUS" {
			return nil
		}
		if listed, err := d.text(); err != nil || listed != string(ext) {
			return err
		}
		found = true
		return cmp.Or(d.expect("(MESSAGES"), number(d, &count))
	})
	if err == nil && !found {
		err = ErrNoMailbox
	}
	return count, err
}

// Dump writes a mailbox's state with all its records to w, for NewFolderReader. It fails with ErrNoMailbox if there is none.
// Writers of the mailbox wait until Dump ends, so w must be fast.
func (c *Client) Dump(ctx context.Context, name mbox.Name, w io.Writer) error {
	return syncError(c.conn.Stream(ctx, syncCommand("SYNCGET FULLMAILBOX %s", quote(name)), func(r *imapclient.Response) error {
		if !strings.HasPrefix(r.Head(), "* MAILBOX ") {
			return nil
		}
		_, err := io.Copy(w, r)
		return err
	}))
}

// Fetch calls each with the file of every record, in order. It skips files that are gone or corrupt.
func (c *Client) Fetch(ctx context.Context, f Folder, records []Record, each func(r Record, size int64, file io.Reader) error) error {
	prefix := fmt.Appendf(nil, "SYNCGET FETCH %%(MBOXNAME %s PARTITION %s UNIQUEID %s", quote(f.Name), quote(f.Partition), quote(f.UniqueID))
	batch := imapclient.Batch{Window: windowBytes / (len(prefix) + 100), IdleTimeout: syncTimeout,
		Untagged: func(i int, r *imapclient.Response) error {
			if !strings.HasPrefix(r.Head(), "* MESSAGE ") {
				return nil
			}
			_, file, err := r.Next(maxListLine)
			if file == nil { // Cyrus: dlist.c, printfile, sends NIL for a file that does not match its GUID
				return err
			}
			return each(records[i], file.N, file)
		},
		Refused: func(_ int, refusal *imapclient.StatusError) error { return ignoreMissing(syncError(refusal)) },
	}
	return c.conn.StreamBatch(ctx, batch, func(send func(*imapclient.Command) error) error {
		for _, r := range records {
			if err := send(syncCommand("%s GUID %s UID %d)", prefix, r.GUID, r.UID)); err != nil {
				return err
			}
		}
		return nil
	})
}

func ignoreMissing(err error) error {
	if errors.Is(err, ErrNoMailbox) {
		return nil
	}
	return err
}

// Stage uploads the files that produce passes to put, for Apply and Restore. They stay until Unstage or the end of the
// session. The partition must exist, or Cyrus exits. A refusal is passed through refused.
//
// Each file is a command of its own, because Cyrus never removes the earlier files of a command that fails.
func (c *Client) Stage(ctx context.Context, partition string, refused func(error) error,
	produce func(put func(r Record, size int64, file io.Reader) error) error) error {
	if partition == "" { // Cyrus would read the files as commands
		return errors.New("an upload needs a partition")
	}
	if err := checkPartition(partition); err != nil {
		return err
	}
	batch := imapclient.Batch{Window: uploadWindow, IdleTimeout: syncTimeout,
		Refused: func(_ int, refusal *imapclient.StatusError) error { return refused(refusal) }}
	return c.conn.StreamBatch(ctx, batch, func(send func(*imapclient.Command) error) error {
		return produce(func(r Record, size int64, file io.Reader) error {
			return send(syncCommand("SYNCAPPLY MESSAGE (%%{%s %s %d}\r\n", partition, r.GUID, size).Raw(size, file).Text(")"))
		})
	})
}

func checkPartition(partition string) error {
	for _, b := range []byte(partition) {
		if !imapwire.IsAstringChar(b) {
			return fmt.Errorf("invalid partition name %q", partition)
		}
	}
	return nil
}

// Unstage drops the uploaded files.
func (c *Client) Unstage(ctx context.Context) error {
	return c.sync(ctx, syncCommand("SYNCRESTART"), nil)
}

// ErrChecksum means that a folder differs from the state that it was given.
var ErrChecksum = errors.New("the checksums differ")

// Apply creates or updates a folder without telling the map. The files of new messages that are not expunged must have been
// staged on the folder's partition: Cyrus aborts otherwise (sync_support.c, sync_apply_mailbox).
func (c *Client) Apply(ctx context.Context, f Folder, records []Record) error {
	return c.applyFolder(ctx, Quota{}, f, records)
}

func (c *Client) applyFolder(ctx context.Context, limit Quota, f Folder, records []Record) error {
	if err := c.enableSieveFolders(ctx); err != nil {
		return err
	}
	text := f.appendTo([]byte("SYNCAPPLY LOCAL_MAILBOX "), records)
	for attempt := 1; ; attempt++ {
		err := c.withoutLimit(ctx, limit, text)
		refusal, refused := errors.AsType[*imapclient.StatusError](err)
		if refused && strings.Contains(refusal.Text, "IMAP_SYNC_CHECKSUM") {
			if f.convModSeq == 0 || f.convModSeq >= f.ModSeq {
				return ErrChecksum
			}
			// An undeleted folder's XCONVMODSEQ is below the one that Cyrus gives a new copy. It is optional (sync_support.c,
			// sync_apply_mailbox), and replication raises the original's later (mailbox_full_update).
			f.convModSeq = 0
			return c.applyFolder(ctx, limit, f, records)
		}
		if refused && strings.Contains(refusal.Text, "IMAP_MAILBOX_MOVED") {
			if attempt == 1 {
				if released, _ := c.ReleasePurgedID(ctx, f); released { // otherwise the refusal says more
					continue
				}
			}
			return c.explainMoved(ctx, f, err)
		}
		// Cyrus: mboxlist.c, mboxlist_sync_setacls, stores a changed ACL or folder mod-sequence, reports it to the map in spite
		// of LOCAL_, and stops if the map refuses. The second attempt has nothing to report.
		if !refused || attempt == 2 {
			return err
		}
	}
}

// LocalRename renames one mailbox, and none below it, without telling the map or changing its state.
func (c *Client) LocalRename(ctx context.Context, f Folder, to mbox.Name) error {
	return c.sync(ctx, syncCommand("%s", renameCommand(f, to)), nil)
}
