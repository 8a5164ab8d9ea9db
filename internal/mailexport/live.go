package mailexport

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/internal/spool"
)

const (
	// rounds limits how often the folders of an account that keeps changing are listed.
	rounds = 3
	// fetchBatch is how many records are held in memory.
	fetchBatch = 1000
)

// Live is the source for mail on its backends. It omits deleted folders and expunged messages, and changes nothing.
type Live struct {
	Root mbox.Name
	// Names are those that the map has at and below Root.
	Names   map[mbox.Server][]mbox.Name
	Dialer  cyrussync.Dialer
	TempDir string

	dumps    spool.Buffer
	listed   []listed
	problems []Item
}

// listed is a folder with its list of messages.
type listed struct {
	cyrusadmin.Folder
	client *cyrusadmin.Client
	dump   *io.SectionReader
}

func unreadable(name mbox.Name, format string, args ...any) Item {
	return Item{Kind: Unreadable, Folder: name, Text: fmt.Sprintf("%s: %s", name, fmt.Sprintf(format, args...))}
}

func folderItem(kind Kind, f cyrusadmin.Folder) Item {
	it := Item{Kind: kind, Folder: f.Name}
	if !f.IsMail() {
		it.Type = f.Type
	}
	return it
}

// Export lists all folders before it fetches a message, so that their lists are from nearly one moment.
func (l *Live) Export(ctx context.Context, put Sink) error {
	l.dumps.Dir = l.TempDir
	defer l.dumps.Close()
	for _, server := range slices.Sorted(maps.Keys(l.Names)) {
		c, err := l.Dialer.Dial(ctx, server)
		if err == nil {
			defer c.Close()
			err = l.list(ctx, c, l.Names[server])
		}
		if err != nil {
			return fmt.Errorf("listing the folders on %s: %w", server, err)
		}
	}

	begin := Item{Kind: Begin, Folder: l.Root}
	for _, f := range l.listed {
		if err := f.batches(func(records []cyrusadmin.Record) error { begin.Total += len(records); return nil }); err != nil {
			return err
		}
	}
	for _, it := range append([]Item{begin}, l.problems...) {
		if err := put(it, nil); err != nil {
			return err
		}
	}
	for _, f := range l.listed {
		if err := f.export(ctx, put); err != nil {
			return fmt.Errorf("reading %s on %s: %w", f.Name, f.client.Conn().Server, err)
		}
	}
	return put(Item{Kind: End}, nil)
}

// list repeats until no folder has changed. Otherwise a message that is moved meanwhile could be in no list.
func (l *Live) list(ctx context.Context, c *cyrusadmin.Client, mapped []mbox.Name) error {
	lists, opened := map[string]listed{}, map[mbox.Name]bool{} // by stamp, and in any round
	var folders []cyrusadmin.Folder
	for round, changed := 0, true; round < rounds && changed; round++ {
		var err error
		if folders, err = l.states(ctx, c, mapped); err != nil {
			return err
		}

		changed = false
		for _, f := range folders {
			if opened[f.Name] = true; lists[f.Stamp()].dump != nil {
				continue
			}
			start := l.dumps.Size()
			switch err := c.Dump(ctx, f.Name, &l.dumps); {
			case err == nil:
				lists[f.Stamp()] = listed{f, c, l.dumps.Section(start, l.dumps.Size()-start)}
			case !cyrussync.IsRefusal(err):
				return err
			}
			changed = true
		}
	}

	for _, f := range folders {
		if list, ok := lists[f.Stamp()]; ok {
			l.listed = append(l.listed, list)
		} else {
			l.problems = append(l.problems, unreadable(f.Name, "%s cannot list the folder", c.Conn().Server))
		}
	}
	for _, name := range slices.DeleteFunc(slices.Clone(mapped), func(name mbox.Name) bool { return opened[name] }) {
		if presence, err := c.Lookup(ctx, name); err != nil {
			return err
		} else if presence != cyrusadmin.Placeholder { // Cyrus omits a folder whose index is lost
			l.problems = append(l.problems, unreadable(name, "%s cannot open the folder", c.Conn().Server))
		}
	}
	return nil
}

// states includes a user's folders that the map lacks.
func (l *Live) states(ctx context.Context, c *cyrusadmin.Client, mapped []mbox.Name) ([]cyrusadmin.Folder, error) {
	names := slices.Clone(mapped)
	if l.Root.IsInbox() && slices.Contains(mapped, l.Root) {
		folders, err := c.Folders(ctx, l.Root)
		if err != nil {
			return nil, err
		}
		for _, f := range append(folders, cyrusadmin.Folder{Name: l.Root + ".#sieve"}) {
			names = append(names, f.Name)
		}
	}
	return c.States(ctx, slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(names, c.Namespace().IsDeleted)))))
}

// batches passes the records that are not expunged.
func (f listed) batches(each func([]cyrusadmin.Record) error) error {
	reader, err := cyrusadmin.NewFolderReader(io.NewSectionReader(f.dump, 0, f.dump.Size()))
	for batch := []cyrusadmin.Record(nil); err == nil; {
		var r cyrusadmin.Record
		switch r, err = reader.Next(); {
		case err != nil || r.Expunged():
		case r.UID == 0:
			return each(batch)
		default:
			batch = append(batch, r)
		}
		if len(batch) == fetchBatch {
			err, batch = each(batch), nil
		}
	}
	return err
}

func (f listed) export(ctx context.Context, put Sink) error {
	if f.IsMail() {
		if err := put(folderItem(Folder, f.Folder), nil); err != nil {
			return err
		}
	}
	if err := f.batches(func(records []cyrusadmin.Record) error { return f.fetch(ctx, records, put) }); err != nil {
		return err
	}
	if !f.Name.IsInbox() || f.client.HasSieveFolders() {
		return nil
	}

	meta, err := f.client.Meta(ctx, f.Name)
	for _, name := range meta.Scripts {
		var text string
		if err == nil {
			text, err = f.client.ScriptText(ctx, f.Name, meta, name)
		}
		if err == nil {
			err = putScript(put, name, text, name == meta.ActiveScript)
		}
	}
	return err
}

// fetch names the messages that Fetch skips.
func (f listed) fetch(ctx context.Context, records []cyrusadmin.Record, put Sink) error {
	sent := map[uint32]bool{}
	err := f.client.Fetch(ctx, f.Folder, records, func(r cyrusadmin.Record, size int64, file io.Reader) error {
		it := folderItem(Message, f.Folder)
		it.UID, it.Flags, it.Date, it.Size, sent[r.UID] = r.UID, r.Flags, r.Date(), size, true
		return put(it, file)
	})

	for _, r := range records {
		if err == nil && !sent[r.UID] {
			err = put(unreadable(f.Name, "UID %d is missing or corrupt, or has just been moved", r.UID), nil)
		}
	}
	return err
}
