package mailexport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/spool"
)

// Saved is the source for mail in a repository. It omits what Live omits.
type Saved struct {
	Repository *mailrepo.Repository
	Root       mbox.Name
	Entries    []mailrepo.Entry // the accounts with Root and the folders below it
	Warning    string
}

func (s Saved) covers(f mailrepo.Folder) bool { return f.Name == s.Root || f.Name.Below(s.Root) }

// Export reads each object with messages once.
func (s Saved) Export(ctx context.Context, put Sink) error {
	begin, found := Item{Kind: Begin, Folder: s.Root, Date: s.Entries[0].Saved, Text: s.Warning}, false
	for _, e := range s.Entries {
		x, err := s.Repository.OpenIndex(ctx, e)
		if err != nil {
			return fmt.Errorf("reading the backup of %s: %w; try an earlier one with --at", e.Name, err)
		}
		for _, f := range x.Folders {
			if s.covers(f) {
				begin.Total, found = begin.Total+f.Messages, true
			}
		}
		x.Close()
	}
	if !found {
		return fmt.Errorf("the backup of %s has no folder %s: check the name, or try an earlier one with --at", begin.Date.Format(time.RFC3339), s.Root)
	}
	if err := put(begin, nil); err != nil {
		return err
	}

	for _, e := range s.Entries {
		if err := s.exportAccount(ctx, e, put); err != nil {
			return fmt.Errorf("reading the backup of %s: %w", e.Name, err)
		}
	}
	return put(Item{Kind: End}, nil)
}

func (s Saved) exportAccount(ctx context.Context, e mailrepo.Entry, put Sink) error {
	x, err := s.Repository.OpenIndex(ctx, e)
	if err != nil {
		return err
	}
	defer x.Close()
	wanted := &places{last: spool.Table{Dir: s.Repository.TempDir}, list: spool.Buffer{Dir: s.Repository.TempDir}}
	defer wanted.last.Close()
	defer wanted.list.Close()

	if err := s.eachItem(x, func(it Item, guid string) error {
		if it.Kind == Folder {
			return put(it, nil)
		}
		return wanted.add(guid, it)
	}); err != nil {
		return err
	}
	corrupt := x.Files(ctx, wanted.has, func(guid string, file *io.SectionReader) error { return wanted.send(guid, file, put) })
	if corrupt != nil && !errors.Is(corrupt, mailrepo.ErrCorrupt) {
		return corrupt
	}

	err = s.eachItem(x, func(it Item, guid string) error {
		if it.Kind == Folder || !wanted.has(guid) {
			return nil
		}
		return put(unreadable(it.Folder, "UID %d is not in the backup, or is corrupt there", it.UID), nil)
	})
	for _, text := range e.Unreadable {
		err = cmp.Or(err, put(unreadable(e.Name, "unreadable at the time of the backup: %s", text), nil))
	}
	for _, script := range x.Scripts {
		if err == nil && s.Root == e.Name {
			err = putScript(put, script.Name, string(script.Text), script.Active)
		}
	}
	return cmp.Or(err, wanted.last.Err())
}

// eachItem walks the mail folders and the messages of an index.
func (s Saved) eachItem(x *mailrepo.Index, each func(it Item, guid string) error) error {
	for _, f := range x.Folders {
		if !s.covers(f) {
			continue
		}
		state, err := x.State(f)
		if err == nil && state.IsMail() {
			err = each(folderItem(Folder, state), "")
		}
		if err != nil {
			return err
		}

		err = x.Messages(f, func(m mailrepo.Message) error {
			if m.Expunged() {
				return nil
			}
			it := folderItem(Message, state)
			it.UID, it.Flags, it.Date = m.UID, m.Flags, m.Date
			return each(it, m.GUID)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func putScript(put Sink, name, text string, active bool) error {
	it := Item{Kind: Script, Text: name, Size: int64(len(text))}
	if active {
		it.Flags = []string{`\Flagged`} // as in #sieve
	}
	return put(it, strings.NewReader(text))
}

// places has, on disk, the messages that wait for each file. Those with one GUID form a linked list.
type places struct {
	last spool.Table // by GUID, an offset in list plus 1
	list spool.Buffer
}

type place struct {
	Item
	Previous uint32 `json:"previous,omitempty"`
}

func (p *places) has(guid string) bool { return p.last.Get(guid) != 0 }

func (p *places) add(guid string, it Item) error {
	if p.list.Size() >= math.MaxUint32 {
		return errors.New("it has too many messages: export its folders one by one")
	}
	next := place{it, p.last.Get(guid)}
	p.last.Set(guid, uint32(p.list.Size())+1)
	return json.NewEncoder(&p.list).Encode(next)
}

func (p *places) send(guid string, file *io.SectionReader, put Sink) error {
	for at := p.last.Get(guid); at != 0; {
		var next place
		if err := json.NewDecoder(p.list.Section(int64(at-1), maxItem)).Decode(&next); err != nil {
			return err
		}
		next.Size, at = file.Size(), next.Previous
		if err := put(next.Item, io.NewSectionReader(file, 0, file.Size())); err != nil {
			return err
		}
	}
	p.last.Set(guid, 0)
	return nil
}
