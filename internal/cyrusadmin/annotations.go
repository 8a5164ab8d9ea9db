package cyrusadmin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// carryAttempts limits how often a folder that keeps changing is read again.
const carryAttempts = 10

// Task is work on a backend's connection.
type Task = func(context.Context, *Client) error

// privateAnnotations are those of some messages, by GUID. Messages with the same content are in the order of their UIDs.
type privateAnnotations map[string][][]Annotation

// CarryAnnotations gives all users' private annotations of some messages to their copies in the mailbox to. If that is "", it only
// reports whether there are any. at runs a task on the backend of a mailbox.
func CarryAnnotations(from, to mbox.Name, uids []uint32, at func(mbox.Name, Task) error) (found bool, _ error) {
	private := privateAnnotations{}
	err := at(from, func(ctx context.Context, c *Client) error { return private.read(ctx, c, from, uids) })
	if err == nil && len(private) > 0 && to != "" {
		err = at(to, func(ctx context.Context, c *Client) error { return private.write(ctx, c, to) })
	}
	return len(private) > 0, err
}

func (private privateAnnotations) read(ctx context.Context, c *Client, name mbox.Name, uids []uint32) error {
	uids, memory := slices.Sorted(slices.Values(uids)), 0
	_, err := c.EachRecord(ctx, name, func(r Record) {
		if _, wanted := slices.BinarySearch(uids, r.UID); !wanted || memory > maxChangedMemory {
			return
		}
		list := slices.DeleteFunc(parseAnnotations(r.annotations), func(a Annotation) bool {
			return a.UserID == "" || strings.HasPrefix(a.Entry, vendorEntries)
		})
		if private[r.GUID] = append(private[r.GUID], list); len(list) > 0 {
			memory += r.Memory()
		}
	})
	if memory > maxChangedMemory {
		return fmt.Errorf("the messages have over %d MiB of annotations; move fewer at a time", maxChangedMemory>>20)
	}

	maps.DeleteFunc(private, func(_ string, messages [][]Annotation) bool { return len(slices.Concat(messages...)) == 0 })
	return err
}

// write adds the annotations to the newest messages with the same content, in a folder that may be in use. No existing value
// changes, and nothing does if a message has no such copy.
func (private privateAnnotations) write(ctx context.Context, c *Client, name mbox.Name) error {
	for attempt := 1; ; attempt++ {
		copies := map[string][]Record{}
		f, err := c.EachRecord(ctx, name, func(r Record) {
			if n := len(private[r.GUID]); n > 0 && !r.Expunged() {
				copies[r.GUID] = append(copies[r.GUID][max(len(copies[r.GUID])+1-n, 0):], r)
			}
		})
		if err != nil {
			return err
		}
		changed, err := private.addTo(copies, f.ModSeq+1)
		if err != nil || len(changed) == 0 {
			return err
		}

		// Before Cyrus 3.6 only a higher UID or mod-sequence is refused (sync_support.c, sync_apply_mailbox).
		next := f.Partial(f.LastUID, f.ModSeq+1).Replacing(f)
		next.Partition = noPartition
		err = c.sync(ctx, rawCommand(next.appendTo([]byte("SYNCAPPLY MAILBOX "), changed)), nil)
		if _, refused := errors.AsType[*imapclient.StatusError](err); !refused || attempt == carryAttempts {
			return err
		}
	}
}

// addTo returns the copies that lack annotations, with those and a new mod-sequence, so that they are replicated.
func (private privateAnnotations) addTo(copies map[string][]Record, modSeq uint64) (changed []Record, _ error) {
	for guid, messages := range private {
		if len(copies[guid]) != len(messages) {
			return nil, fmt.Errorf("the message with the GUID %s has no identical copy", guid)
		}
		for i, r := range copies[guid] {
			all := parseAnnotations(r.annotations)
			had := len(all)
			for _, a := range messages[i] {
				if !slices.ContainsFunc(all[:had], func(b Annotation) bool { return b.Entry == a.Entry && b.UserID == a.UserID }) {
					all = append(all, a)
				}
			}
			if len(all) > had {
				r.ModSeq, r.annotations = modSeq, formatAnnotations(all, modSeq)
				changed = append(changed, r)
			}
		}
	}
	slices.SortFunc(changed, func(a, b Record) int { return cmp.Compare(a.UID, b.UID) })
	return changed, nil
}

// formatAnnotations is the reverse of parseAnnotations.
func formatAnnotations(all []Annotation, modSeq uint64) []byte {
	var list [][]byte
	for _, a := range all {
		list = append(list, fmt.Appendf(nil, "%%(ENTRY %s USERID %s MODSEQ %d VALUE %s)", quote(a.Entry), quote(a.UserID), modSeq, quote(a.Value)))
	}
	return fmt.Appendf(nil, " ANNOTATIONS (%s)", bytes.Join(list, []byte(" ")))
}
