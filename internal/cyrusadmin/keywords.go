package cyrusadmin

import (
	"context"
	"slices"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// maxChangedMemory limits the records that WithOnlyKeywords returns.
const maxChangedMemory = 64 << 20

// Keywords returns the flags that a mailbox's messages have, in lower case.
func (c *Client) Keywords(ctx context.Context, name mbox.Name) (Folder, map[string]bool, error) {
	used := map[string]bool{}
	f, err := c.EachRecord(ctx, name, func(r Record) {
		for _, flag := range r.Flags {
			if len(used) < maxFlags {
				used[strings.ToLower(flag)] = true
			}
		}
	})
	return f, used, err
}

// WithOnlyKeywords returns what Apply needs to remove all other keywords from a mailbox's messages, without raising a modseq.
// A very large mailbox needs several rounds.
func (c *Client) WithOnlyKeywords(ctx context.Context, name mbox.Name, kept map[string]bool) (f Folder, changed []Record, err error) {
	unwanted := func(flag string) bool { return !strings.HasPrefix(flag, `\`) && !kept[strings.ToLower(flag)] }
	memory := 0
	f, err = c.EachRecord(ctx, name, func(r Record) {
		if !r.Expunged() && slices.ContainsFunc(r.Flags, unwanted) && memory < maxChangedMemory {
			memory += r.Memory()
			r.Flags = slices.DeleteFunc(r.Flags, unwanted)
			changed = append(changed, r)
		}
	})
	f.CRC = 0
	return f.Replacing(f), changed, err
}

// EachRecord calls each for every message of a mailbox, also the expunged ones, and returns its state at that moment.
func (c *Client) EachRecord(ctx context.Context, name mbox.Name, each func(Record)) (f Folder, _ error) {
	err := c.conn.Stream(ctx, syncCommand("SYNCGET FULLMAILBOX %s", quote(name)), func(response *imapclient.Response) error {
		if !strings.HasPrefix(response.Head(), "* MAILBOX ") {
			return nil
		}
		records, err := NewFolderReader(response)
		if err != nil {
			return err
		}

		f = records.Folder
		for {
			r, err := records.Next()
			if err != nil || r.UID == 0 {
				return err
			}
			each(r)
		}
	})
	return f, syncError(err)
}
