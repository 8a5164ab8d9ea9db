package cyrussync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"murder/internal/bulk"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/spool"
)

const (
	// A batch is what one command applies, and what an interrupted copy loses. 1,024 is also what sync_client uploads at once.
	batchRecords = 1024
	batchBytes   = 64 << 20
	batchMemory  = 4 << 20
	// maxStaged limits the files that stay staged at the target. A message that is in several folders is sent once and
	// stored once if it is still among them.
	maxStaged = 16 << 10
	// throttleChunk is the most that is sent between two calls of Pair.Throttle.
	throttleChunk = 64 << 10
)

var errUnfinished = errors.New("the folder has changed, or the file of a message is missing or corrupt")

// copyFolder makes old, a folder at the target, equal to f. If the target lacks it, old has only a name and a partition.
func (p *Pair) copyFolder(ctx context.Context, f, old cyrusadmin.Folder) error {
	finish, err := p.sendFolder(ctx, f, old)
	if err != nil {
		return err
	}
	return finish()
}

// sendFolder is copyFolder up to its last command, which finish sends.
func (p *Pair) sendFolder(ctx context.Context, f, old cyrusadmin.Folder) (finish func() error, err error) {
	var have *cyrusadmin.FolderReader
	if old.LastUID > 0 { // before the source, which must not be older
		list, err := p.dump(ctx, p.Target, old.Name)
		if err != nil {
			return nil, err
		}
		defer list.Close()
		if have, err = cyrusadmin.NewFolderReader(list.Reader()); err != nil {
			return nil, at(p.Target, err)
		}
		if p.mirrors && have.Folder.LastUID != old.LastUID {
			return nil, errStillReceives(old.Name, p.Target)
		}
		old = have.Folder
	}
	list, err := p.dumpSource(ctx, f.Name)
	if err != nil {
		return nil, err
	}
	defer list.Close()
	want, err := cyrusadmin.NewFolderReader(list.Reader())
	if err != nil {
		return nil, at(p.Source, err)
	}
	if want.Folder.UniqueID != f.UniqueID {
		return nil, errUnfinished
	}
	f = want.Folder
	if old.LastUID > f.LastUID {
		return nil, fmt.Errorf("%w: it has UID %d, which the source has not assigned", ErrCopyChanged, old.LastUID)
	}
	goal := f
	goal.Name, goal.Partition = old.Name, old.Partition

	var unsent unsentModSeqs
	if p.Pace != nil {
		records := func(each func(cyrusadmin.Record) error) error { return eachRecord(list, each) }
		if unsent, err = readUnsent(records, old.ModSeq); err != nil {
			return nil, at(p.Source, err)
		}
	}

	var b batch
	var resent int
	lastUID, guarded := old.LastUID, p.mirrors && old.UniqueID != ""
	send := func(state cyrusadmin.Folder) (apply func() error, err error) {
		if guarded { // later batches follow our own changes
			state, guarded = state.Replacing(old), false
		}
		cost := b.cost
		records := b.take()
		added := slices.DeleteFunc(slices.Clone(records), func(r cyrusadmin.Record) bool { return r.UID <= old.LastUID })
		if err := p.stageAll(ctx, f, goal.Partition, added); err != nil {
			return nil, err
		}
		return func() error { return p.applyPaced(ctx, state, records, cost) }, nil
	}
	err = merge(want, have, func(source, copied cyrusadmin.Record) error {
		r, err := change(source, copied, old.LastUID)
		if r.UID == 0 {
			return err
		}
		if lastUID = max(lastUID, r.UID); !b.add(r, r.UID > old.LastUID) && !p.completesPart(b, resent) {
			return nil
		}
		var complete uint64
		complete, resent = unsent.after(r.UID)
		apply, err := send(goal.Partial(lastUID, max(complete, old.ModSeq, 1)))
		if err != nil {
			return err
		}
		p.markPartial(f)
		return apply()
	})
	if err != nil {
		return nil, err
	}
	if finish, err = send(goal); err == nil {
		delete(p.partial, f.UniqueID) // all files have been read
	}
	return finish, err
}

func (p *Pair) markPartial(f cyrusadmin.Folder) {
	if p.partial == nil {
		p.partial = map[string]bool{}
	}
	p.partial[f.UniqueID] = true
}

// stageAll leaves the target ready to add the records to a folder, or fails.
func (p *Pair) stageAll(ctx context.Context, f cyrusadmin.Folder, partition string, added []cyrusadmin.Record) error {
	if err := p.stage(ctx, f, partition, added); err != nil || len(added) == 0 {
		return err
	}
	if i := slices.IndexFunc(added, func(r cyrusadmin.Record) bool { return !r.Expunged() && !p.isStaged(partition, r) }); i >= 0 {
		return Unreadable{f.Name, added[i].UID}
	}
	return p.proveSpace(ctx, partition, folderMetadata+int64(len(added))*recordMetadata)
}

// dumpSource lists a folder at the source while the target indexes the previous one.
func (p *Pair) dumpSource(ctx context.Context, name mbox.Name) (list *spool.Buffer, err error) {
	var listing sync.WaitGroup
	listing.Go(func() { list, err = p.dump(ctx, p.Source, name) })
	previous := p.finishPrevious()
	if listing.Wait(); previous == nil {
		return list, err
	}
	if err == nil {
		list.Close()
	}
	return nil, previous
}

// finishPrevious sends the last command of the previous folder, if Copy has delayed it.
func (p *Pair) finishPrevious() error {
	finish := p.previous
	if p.previous = nil; finish == nil {
		return nil
	}
	return finish()
}

// change returns the record that turns the copy of a message into its source, or one with UID 0 if there is nothing to do.
// lastUID is that of the copied folder.
func change(source, copied cyrusadmin.Record, lastUID uint32) (none cyrusadmin.Record, err error) {
	changed := func(how string) error {
		return fmt.Errorf("%w: UID %d %s", ErrCopyChanged, max(source.UID, copied.UID), how)
	}
	switch {
	case copied.UID == 0 && source.UID > lastUID:
		return source, nil
	case copied.UID == 0 || copied.Expunged():
		if source.UID != 0 && !source.Expunged() {
			return none, changed("was expunged there")
		}
		return none, nil
	case source.UID == 0: // expunged, and already purged from the source's index
		return copied.AsExpunged(), nil
	case source.GUID != copied.GUID:
		return none, changed("is another message there")
	case source.ModSeq > copied.ModSeq:
		return source, nil
	case source.ModSeq < copied.ModSeq || !slices.Equal(slices.Sorted(slices.Values(source.Flags)), slices.Sorted(slices.Values(copied.Flags))):
		return none, changed("has other flags there")
	}
	return none, nil
}

// batch collects records for one command.
type batch struct {
	records []cyrusadmin.Record
	bytes   int64
	memory  int
	cost    int64 // see package bulk
}

// add reports whether the batch is full.
func (b *batch) add(r cyrusadmin.Record, withFile bool) bool {
	b.records, b.memory = append(b.records, r), b.memory+r.Memory()
	if withFile {
		b.bytes += int64(r.Size)
		b.cost += bulk.Cost(int64(r.Size))
	} else {
		b.cost += bulk.Cost(0) / resendsPerMessage
	}
	return len(b.records) >= batchRecords || b.bytes >= batchBytes || b.memory >= batchMemory
}

func (b *batch) take() []cyrusadmin.Record {
	records := b.records
	*b = batch{}
	return records
}

type stagedFile struct{ partition, guid string }

func (p *Pair) isStaged(partition string, r cyrusadmin.Record) bool {
	return p.staged[stagedFile{partition, r.GUID}]
}

// stage streams the files of the records from f, at the source, to a partition of the target. Files that the source
// cannot read are left out.
func (p *Pair) stage(ctx context.Context, f cyrusadmin.Folder, partition string, records []cyrusadmin.Record) error {
	if len(p.staged) >= maxStaged {
		if err := p.unstage(ctx); err != nil {
			return err
		}
	}
	missing := slices.DeleteFunc(slices.Clone(records), func(r cyrusadmin.Record) bool { return p.isStaged(partition, r) })
	if len(missing) == 0 {
		return nil
	}
	suspicious, err := p.upload(ctx, f, partition, missing, true)
	if err == nil && len(suspicious) > 0 {
		if err = p.proveSpace(ctx, partition, spaceMargin+spaceFor(suspicious)); err == nil {
			_, err = p.upload(ctx, f, partition, suspicious, false)
		}
	}
	if err != nil && !errors.Is(err, ErrRefused) {
		err = fmt.Errorf("sending messages from %s to %s: %w", server(p.Source), server(p.Target), err)
	}
	return err
}

// upload sends the files. With screen, it returns those that could be read as commands instead of sending them.
func (p *Pair) upload(ctx context.Context, f cyrusadmin.Folder, partition string, records []cyrusadmin.Record, screen bool) (suspicious []cyrusadmin.Record, err error) {
	buffer, text := make([]byte, throttleChunk), &spool.Buffer{Dir: p.TempDir}
	defer text.Close()
	err = p.Target.Stage(ctx, partition, p.written, func(put putFile) error {
		return p.Source.Fetch(ctx, f, records, func(r cyrusadmin.Record, size int64, file io.Reader) error {
			if p.isStaged(partition, r) {
				return nil
			}
			if screen {
				var finder commandFinder
				text.Reset()
				if _, err := io.CopyBuffer(io.MultiWriter(text, &finder), file, buffer); err != nil {
					return err
				}
				file = text.Reader()
				if finder.suspicious() {
					suspicious = append(suspicious, r)
					return nil
				}
			}
			if err := put(r, size, meter{ctx, p, file}); err != nil {
				return err
			}
			p.staged[stagedFile{partition, r.GUID}] = true
			p.count(1, 0)
			return nil
		})
	})
	return suspicious, err
}

func (p *Pair) unstage(ctx context.Context) error {
	if err := p.finishPrevious(); err != nil || len(p.staged) == 0 {
		return err
	}
	clear(p.staged)
	return at(p.Target, p.Target.Unstage(ctx))
}

func (p *Pair) count(messages int, bytes int64) {
	p.sent.Messages += messages
	p.sent.Bytes += bytes
	if p.Progress != nil {
		p.Progress(messages, bytes)
	}
}

// meter throttles and counts what is read from a file.
type meter struct {
	ctx  context.Context
	pair *Pair
	file io.Reader
}

func (m meter) Read(b []byte) (int, error) {
	n, err := m.file.Read(b[:min(len(b), throttleChunk)])
	if n > 0 && m.pair.Throttle != nil {
		if err := m.pair.Throttle(m.ctx, n); err != nil {
			return 0, err
		}
	}
	m.pair.count(0, int64(n))
	return n, err
}
