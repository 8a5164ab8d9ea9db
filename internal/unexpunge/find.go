// Package unexpunge restores messages that Cyrus's delayed expunge has kept. It reads only index records, never mail.
//
// A message is its GUID, and counts as deleted only if none of the user's folders has it without the flag \Deleted. Nothing is
// restored twice, without a lock or a journal: the folder to which a message returns does not depend on the query, and Cyrus
// appends only if that folder is still as it was when we saw that it lacks the message.
package unexpunge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	maxMessages = 200_000
	maxMemory   = 256 << 20 // of their records, which annotations can make large
)

// ErrTooMany means that a query's period has more expunged messages than one run handles.
var ErrTooMany = errors.New("over 200,000 messages, or 256 MiB of index records, were deleted or moved in that period")

// Query selects messages.
type Query struct {
	Folders      []mbox.Name          // all of one user, or a shared mailbox and those below it
	From         func(mbox.Name) bool // a message must have been in one of these
	Since, Until time.Time            // of its last expunge; a zero time is no limit
}

// Covers reports whether a time is in the period.
func (q Query) Covers(at time.Time) bool {
	return !at.Before(q.Since.Truncate(time.Second)) && (q.Until.IsZero() || !at.After(q.Until))
}

// folder is a mail folder in the state up to which its records were read.
type folder struct {
	cyrusadmin.Folder
	trash    bool
	messages []*message // those that return to it
}

// isDeleted includes a message that is only flagged, because many clients hide it.
func isDeleted(r cyrusadmin.Record) bool { return r.Expunged() || slices.Contains(r.Flags, `\Deleted`) }

// expunge is the removal of a message from one folder, or from the user's view of it.
type expunge struct {
	folder *folder
	at     time.Time
	modSeq uint64 // orders those of one second: a user's folders share a counter (Cyrus: mboxname.c, mboxname_setmodseq)
}

func (e expunge) after(other expunge) bool {
	return cmp.Or(e.at.Compare(other.at), cmp.Compare(e.modSeq, other.modSeq)) > 0
}

// betterHomeThan prefers any folder to the trash, which clients empty automatically.
func (e expunge) betterHomeThan(other expunge) bool {
	if other.folder != nil && e.folder.trash != other.folder.trash {
		return other.folder.trash
	}
	return e.after(other)
}

// message is what all folders know about one GUID.
type message struct {
	last, home expunge
	record     cyrusadmin.Record // as it left home
	presentIn  *folder
	wanted     bool
}

func (m *message) observe(f *folder, r cyrusadmin.Record) {
	if !isDeleted(r) {
		m.presentIn = f
		return
	}

	e := expunge{f, r.Updated(), r.ModSeq}
	if e.after(m.last) {
		m.last = e
	}
	if e.betterHomeThan(m.home) {
		m.home, m.record = e, r
	}
}

// trashNames are for clients that set no special use (RFC 6154).
var trashNames = []string{"trash", "deleted items", "deleted messages"}

func isTrash(f cyrusadmin.Folder) bool {
	leaf := strings.ToLower(string(f.Name[strings.LastIndexByte(string(f.Name), '.')+1:]))
	marked := slices.ContainsFunc(f.Annotations(), func(a cyrusadmin.Annotation) bool {
		return a.Entry == "/specialuse" && strings.Contains(a.Value, `\Trash`)
	})
	return marked || !f.Name.IsInbox() && slices.Contains(trashNames, leaf)
}

// Find plans the restore on a backend for which CanReappend is true. It changes no mailbox.
//
// It reads one folder after another, so a message that is being moved can appear deleted. Apply only a plan that has the
// Fingerprint of an earlier one.
func Find(ctx context.Context, c *cyrusadmin.Client, q Query) (*Plan, error) {
	p := &Plan{c: c, names: q.Folders, messages: make(map[string]*message), arrivals: make(arrivals),
		Present: make(map[mbox.Name]int), Flagged: make(map[mbox.Name]int)}
	if err := p.readFolders(ctx, q.Folders); err != nil {
		return nil, err
	}
	if err := p.findExpunged(ctx, q); err != nil || len(p.messages) == 0 {
		return p, err
	}
	if err := p.followMessages(ctx, q); err != nil {
		return nil, err
	}

	p.choose(q)
	if err := p.dropPurged(ctx); err != nil {
		return nil, err
	}
	return p, p.findExpiring(ctx)
}

// readFolders leaves out calendars, address books and scripts: each edit there expunges the previous version.
func (p *Plan) readFolders(ctx context.Context, names []mbox.Name) error {
	states, err := p.c.States(ctx, names)
	if err != nil {
		return err
	}

	opened := make(map[mbox.Name]bool)
	for _, f := range states {
		opened[f.Name] = true
		if f.IsMail() {
			p.folders = append(p.folders, &folder{Folder: f, trash: isTrash(f)})
		}
	}

	for _, name := range names {
		if opened[name] {
			continue
		}
		if broken, err := p.c.Unreadable(ctx, name); err != nil || broken {
			return cmp.Or(err, fmt.Errorf("%s cannot be opened, and may have the messages", name))
		}
	}
	return nil
}

// findExpunged is a pass of its own, so that memory does not grow with the mail that the user still has.
func (p *Plan) findExpunged(ctx context.Context, q Query) error {
	err := p.eachRecord(ctx, func(_ *folder, r cyrusadmin.Record) {
		if isDeleted(r) && q.Covers(r.Updated()) && len(p.messages) <= maxMessages {
			p.messages[r.GUID] = new(message)
			p.arrivals.watch(r)
		}
	})
	if len(p.messages) > maxMessages {
		return ErrTooMany
	}
	return err
}

func (p *Plan) followMessages(ctx context.Context, q Query) error {
	memory := 0
	err := p.eachRecord(ctx, func(f *folder, r cyrusadmin.Record) {
		p.arrivals.observe(r)
		m := p.messages[r.GUID]
		if m == nil || memory > maxMemory {
			return
		}

		before := m.record.Memory()
		m.observe(f, r)
		m.wanted = m.wanted || isDeleted(r) && q.From(f.Name)
		memory += m.record.Memory() - before
	})
	if memory > maxMemory {
		return ErrTooMany
	}
	return err
}

func (p *Plan) eachRecord(ctx context.Context, each func(*folder, cyrusadmin.Record)) error {
	for _, f := range p.folders {
		state, err := p.c.EachRecord(ctx, f.Name, func(r cyrusadmin.Record) { each(f, r) })
		if err == nil {
			err = f.advance(state)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	return nil
}

func (f *folder) advance(state cyrusadmin.Folder) error {
	if state.Identity() != f.Identity() || state.Partition != f.Partition {
		return errors.New("the folder has just been replaced or moved")
	}
	f.Folder = state
	return nil
}

func (p *Plan) choose(q Query) {
	for _, m := range p.messages {
		switch {
		case !m.wanted:
		case m.presentIn != nil:
			p.Present[m.presentIn.Name]++
		case !q.Covers(m.last.at):
			p.Later++
		case !m.record.Expunged(): // appending it would give that folder two copies
			p.Flagged[m.home.folder.Name]++
		default:
			m.home.folder.messages = append(m.home.folder.messages, m)
		}
	}

	for _, f := range p.folders {
		slices.SortFunc(f.messages, func(a, b *message) int { return cmp.Compare(a.record.UID, b.record.UID) })
	}
}

// dropPurged tries each file, because a record does not show whether it still has one.
func (p *Plan) dropPurged(ctx context.Context) error {
	for _, f := range p.folders {
		var kept []*message
		for batch := range f.batches {
			staged, err := p.stage(ctx, f, batch)
			if err == nil {
				err = p.c.Unstage(ctx)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", f.Name, err)
			}
			kept = append(kept, staged...)
		}
		f.messages = kept
	}
	return nil
}

// findExpiring also reads the parents, whose annotation a folder inherits (Cyrus: cyr_expire.c, get_annotation_value).
func (p *Plan) findExpiring(ctx context.Context) error {
	var names []mbox.Name
	for _, t := range p.Totals() {
		for name, ok := t.Name, true; ok; name, ok = name.Parent() {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	expires := func(a cyrusadmin.Annotation) bool {
		return a.Entry == "/vendor/cmu/cyrus-imapd/expire" && a.Value != "0"
	}
	states, err := p.c.States(ctx, slices.Compact(names))
	for _, f := range states {
		if slices.ContainsFunc(f.Annotations(), expires) {
			p.Expiring = append(p.Expiring, f.Name)
		}
	}
	return err
}
