package cyrussync

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Journal has the marks of a failover that are not yet in the notes of their roots.
//
// Before 3.12, Cyrus connects to MUPDATE for each changed mailbox annotation, with mailboxes.db locked (mailbox.c,
// mailbox_annot_changed; mboxlist.c, mboxlist_update). A dead coordinator would cost a timeout per user. So a failover writes
// server notes, and Transfer later puts them on the roots, where they follow moves.
type Journal map[journalRoot]JournalEntry

// journalRoot has both fields, because two users can have one unique ID.
type journalRoot struct {
	Root     mbox.Name // at the time of the failover
	UniqueID string
}

// JournalEntry is what a Journal has about one root.
type JournalEntry struct {
	journalRoot
	marks received
	keys  []string // of its server notes
}

func (fo Failover) journalPrefix() string {
	return fmt.Sprintf("%s-%d-", strings.ReplaceAll(fo.noteKey(), "/", "-"), fo.At)
}

// ReadJournal returns the journal on the server that has taken over.
func (fo Failover) ReadJournal(ctx context.Context, c *cyrusadmin.Client) (Journal, error) {
	if !c.HasServerNotes() {
		return Journal{}, nil
	}
	notes, err := c.ServerNotes(ctx, fo.journalPrefix())
	return parseJournal(notes), at(c, err)
}

func parseJournal(notes map[string]string) Journal {
	j := Journal{}
	for key, text := range notes {
		id, rest, _ := strings.Cut(text, " ")
		encoded, marks, _ := strings.Cut(rest, " ")
		root, _ := hex.DecodeString(encoded) // without a name, the root is still found by its ID

		of := journalRoot{mbox.Name(root), id}
		e := JournalEntry{of, parseMarks(strings.Fields(marks)), append(j[of].keys, key)}
		e.marks.lowerTo(j[of].marks)
		j[of] = e
	}
	return j
}

// journalNotes returns the server notes for a root's marks. Each is complete in itself, and replaces none with another text.
func (fo Failover) journalNotes(root cyrusadmin.Folder, marks received) map[string]string {
	var texts []string
	for _, word := range marks.words() {
		if len(texts) == 0 || len(texts[len(texts)-1])+1+len(word) > cyrusadmin.MaxServerNote {
			texts = append(texts, fmt.Sprintf("%s %x", root.UniqueID, string(root.Name)))
		}
		texts[len(texts)-1] += " " + word
	}

	notes := map[string]string{}
	for _, text := range texts {
		notes[fmt.Sprintf("%s%.16x", fo.journalPrefix(), sha256.Sum256([]byte(text)))] = text
	}
	return notes
}

func (fo Failover) writeJournal(ctx context.Context, c *cyrusadmin.Client, root cyrusadmin.Folder, marks received) error {
	for key, text := range fo.journalNotes(root, marks) {
		if err := c.SetServerNote(ctx, key, text); err != nil {
			return err
		}
	}
	return nil
}

// lowerTo merges other marks. The lower one counts: a higher one may include the UIDGap, and would hide late mail from Rescue.
func (r received) lowerTo(other received) {
	for id, m := range other {
		if own, known := r[id]; !known || m.uid < own.uid {
			r[id] = m
		}
	}
}

// Transfer adds an entry to the note of its root, which may be in use, and may have another name or server by now.
func (fo Failover) Transfer(ctx context.Context, home *cyrusadmin.Client, root mbox.Name, e JournalEntry) error {
	return at(home, changeNotes(ctx, home, root, func(f cyrusadmin.Folder) (cyrusadmin.Folder, bool) {
		marks := fo.received(f)
		marks.lowerTo(e.marks)
		return fo.noted(f, marks), !maps.Equal(marks, fo.received(f))
	}))
}

// RemoveEntries deletes entries from the server that has the journal.
func RemoveEntries(ctx context.Context, c *cyrusadmin.Client, entries ...JournalEntry) error {
	var keys []string
	for _, e := range entries {
		keys = append(keys, e.keys...)
	}
	return at(c, c.RemoveServerNotes(ctx, keys))
}
