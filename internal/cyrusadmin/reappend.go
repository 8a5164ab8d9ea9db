package cyrusadmin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// ErrChanged means that a folder has changed since its state was read, so nothing was written.
var ErrChanged = errors.New("the folder has changed")

const (
	keyUpdated    = " LAST_UPDATED "
	keyLastAppend = " LAST_APPENDDATE "
	vendorEntries = "/vendor/cmu/cyrus-imapd/"
	// noPartition keeps Cyrus from creating a folder that has just been deleted. It ignores the partition of one that exists.
	noPartition = "murder-no-such-partition"
)

// Updated is when the record last changed. For an expunged message, that is the expunge (Cyrus: unexpunge.c, restore_expunged).
func (r Record) Updated() time.Time { return r.time(keyUpdated) }

// Reserve stages messages from the files that the named folders have, also expunged ones. It returns the GUIDs that have no
// intact file. Cyrus links the files, so no mail leaves the server (sync_support.c, reserve_folder).
func (c *Client) Reserve(ctx context.Context, partition string, from []mbox.Name, guids []string) (map[string]bool, error) {
	var quoted [][]byte
	for _, name := range from {
		quoted = append(quoted, quote(name))
	}
	cmd := syncCommand("SYNCAPPLY RESERVE %%(PARTITION %s MBOXNAME (%s) GUID (%s))",
		quote(partition), bytes.Join(quoted, []byte(" ")), strings.Join(guids, " "))

	missing := make(map[string]bool)
	err := c.sync(ctx, cmd, func(kind string, d *dlist) error {
		if kind != "MISSING" {
			return nil
		}
		return d.list(func() error {
			guid, err := d.text()
			if missing[guid] = true; len(missing) > len(guids) {
				return errDlist
			}
			return err
		})
	})
	return missing, err
}

// CanReappend reports whether the backend tests the condition of Replacing. That came in the same release as #sieve.
func (c *Client) CanReappend() bool { return c.HasSieveFolders() }

// Reappend adds staged messages to a folder that is in use, with new UIDs and the given mod-sequence, which must be above the
// folder's. If the folder is no longer in the state f, it adds none and returns ErrChanged. It ignores the ACL and the quota.
// Read f directly before: Cyrus removes a never-used folder that has taken its name (sync_support.c, sync_apply_mailbox).
//
// Neither APPEND nor SYNCRESTORE has such a condition.
func (c *Client) Reappend(ctx context.Context, f Folder, records []Record, modSeq uint64, now time.Time) error {
	c.NoteChange(ctx, "", f.Name)
	return c.appendIfUnchanged(ctx, f, Undeleted(records), modSeq, now)
}

// Undeleted returns records that are neither expunged nor flagged for that.
func Undeleted(records []Record) []Record {
	records = slices.Clone(records)
	for i, r := range records {
		records[i].Flags = slices.DeleteFunc(slices.Clone(r.Flags), func(flag string) bool { return flag == flagExpunged || flag == `\Deleted` })
	}
	return records
}

// Renumber expunges messages and appends them again, from staged files, in one step. Otherwise it is like Reappend.
func (c *Client) Renumber(ctx context.Context, f Folder, records []Record, modSeq uint64, now time.Time) error {
	var expunged []Record
	for _, r := range records {
		r.ModSeq, r.rest = modSeq, withNumber(r.rest, keyUpdated, uint64(now.Unix()))
		expunged = append(expunged, r.AsExpunged())
	}
	return c.appendIfUnchanged(ctx, f, records, modSeq, now, expunged...)
}

// appendIfUnchanged is Reappend for messages that keep all their flags. It also updates the changed records.
func (c *Client) appendIfUnchanged(ctx context.Context, f Folder, records []Record, modSeq uint64, now time.Time, changed ...Record) error {
	if uint64(f.LastUID)+uint64(len(records)) >= math.MaxUint32 {
		return fmt.Errorf("%s has no UIDs left", f.Name)
	}

	seconds := max(uint64(now.Unix()), f.lastAppend)
	next := f.Partial(f.LastUID, modSeq).Replacing(f)
	next.Partition, next.rest = noPartition, withNumber(next.rest, keyLastAppend, seconds)
	added := make([]Record, len(records))
	for i, r := range records {
		next.LastUID++
		added[i] = r.renewed(next.LastUID, modSeq, seconds)
	}

	err := c.sync(ctx, rawCommand(next.appendTo([]byte("SYNCAPPLY MAILBOX "), append(changed, added...))), nil)
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok && strings.Contains(refusal.Text, "IMAP_SYNC_CHANGED") {
		return ErrChanged
	}
	return err
}

// renewed returns the record of a message as if it had just been appended. Cyrus: sync_support.c, decode_annotations.
func (r Record) renewed(uid uint32, modSeq, seconds uint64) Record {
	r.UID, r.ModSeq, r.rest = uid, modSeq, withNumber(r.rest, keyUpdated, seconds)

	var list []Annotation
	for _, a := range parseAnnotations(r.annotations) {
		switch a.Entry {
		case vendorEntries + "snoozed": // its alarm would move the message
			continue
		case vendorEntries + "savedate":
			a.Value = strconv.FormatUint(seconds, 10)
		case vendorEntries + "createdmodseq":
			a.Value = strconv.FormatUint(modSeq, 10)
		}
		list = append(list, a)
	}
	r.annotations = formatAnnotations(list, modSeq)
	return r
}

// withNumber returns a copy of key-value pairs in which a key has another number.
func withNumber(pairs []byte, key string, n uint64) []byte {
	before, after, _ := bytes.Cut(pairs, []byte(key))
	return fmt.Appendf(nil, "%s%s%d%s", before, key, n, bytes.TrimLeft(after, "0123456789"))
}
