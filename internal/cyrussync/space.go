package cyrussync

import (
	"context"
	"fmt"
	"io"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Cyrus handles a full disk badly. It may read a message as commands (see screen.go). If it cannot create a folder's
// database, imapd exits, and again whenever the folder is read (mappedfile.c, mappedfile_close). No command reports the free
// space of a given partition, so it is tested with harmless data before such a write.
const (
	// spaceMargin is for what others write to the partition between the test and the upload.
	spaceMargin = 4 << 20
	// fileOverhead allows for rounding a file up to whole blocks.
	fileOverhead = 8 << 10
	// What a folder's index, cache and databases may need, and what each message adds to that.
	folderMetadata, recordMetadata = 128 << 10, 2 << 10
	// maxFiller is the size of one test file. Cyrus: dlist.c, dlist_parse, reads a size as a 32-bit number.
	maxFiller = 1 << 30
)

// CheckSpace fails with ErrRefused unless the target has disk space for what XFER has left to send. It creates the root's
// copy if there is none.
func (p *Pair) CheckSpace(ctx context.Context, root mbox.Name) error {
	folders, found, err := p.readBoth(ctx, root)
	if err != nil {
		return err
	}
	copies := byUniqueID(found)
	partition, err := p.ensureRoot(ctx, folders[0], copies)
	if err != nil {
		return err
	}
	var changed, outdated []mbox.Name
	need := int64(spaceMargin)
	for _, f := range folders {
		old, exists := copies[f.UniqueID]
		if f.LastUID <= old.LastUID {
			continue
		}
		if changed = append(changed, f.Name); exists {
			outdated = append(outdated, old.Name)
		}
	}
	if len(changed) > 0 {
		want, err := p.Source.Size(ctx, changed)
		if err != nil {
			return at(p.Source, err)
		}
		have, err := p.Target.Size(ctx, outdated)
		if err != nil {
			return at(p.Target, err)
		}
		missing := max(int64(want)-int64(have), 0)
		need += missing + missing/5 // for metadata, and for expunged messages, which are sent too
	}
	if err := p.proveSpace(ctx, partition, need); err != nil {
		return err
	}
	return p.unstage(ctx)
}

// CheckNotFull fails with ErrRefused if a partition of the target is too full for Cyrus to read a copy there.
func (p *Pair) CheckNotFull(ctx context.Context, partition string) error {
	return p.proveSpace(ctx, partition, folderMetadata)
}

// spaceFor returns what the files of records may need.
func spaceFor(records []cyrusadmin.Record) (size int64) {
	for _, r := range records {
		size += int64(r.Size) + fileOverhead
	}
	return size
}

// proveSpace fails with ErrRefused unless the target's partition has that many free bytes.
func (p *Pair) proveSpace(ctx context.Context, partition string, size int64) error {
	err := p.Target.Stage(ctx, partition, p.written, func(put putFile) error {
		for _, most := range []int64{maxFiller, 1} { // the second pass replaces the files, and so frees the space
			for offset := int64(0); offset < size; offset += maxFiller {
				r := cyrusadmin.Record{GUID: fmt.Sprintf("ffffffffffffffffffffffffffffffff%08x", offset/maxFiller)}
				p.staged[stagedFile{partition, r.GUID}] = true
				if err := put(r, min(size-offset, most), filler{}); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return at(p.Target, err)
}

// filler is an endless line.
type filler struct{}

func (filler) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = 'x'
	}
	return len(b), nil
}

type putFile = func(r cyrusadmin.Record, size int64, file io.Reader) error
