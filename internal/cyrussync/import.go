package cyrussync

import (
	"context"
	"io"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/spool"
)

// uploadBytes is how much an Import collects for one upload.
const uploadBytes = 16 << 20

// Import writes mail that comes from no backend, with the precautions of a Pair against full disks and slow replicas.
type Import struct{ pair Pair }

// NewImport returns an Import to a backend. pace is as in Pair.
func NewImport(target *cyrusadmin.Client, tempDir string, pace func(context.Context) error) *Import {
	return &Import{Pair{Target: target, TempDir: tempDir, Pace: pace, staged: map[stagedFile]bool{}}}
}

type spooledFile struct {
	record     cyrusadmin.Record
	text       *io.SectionReader
	suspicious bool
}

// Stage uploads the files that produce passes to put. The partition must exist.
func (im *Import) Stage(ctx context.Context, partition string, produce func(put func(guid string, file *io.SectionReader) error) error) error {
	texts, buffer := spool.Buffer{Dir: im.pair.TempDir}, make([]byte, throttleChunk)
	defer texts.Close()

	var files []spooledFile
	err := produce(func(guid string, file *io.SectionReader) error {
		var finder commandFinder
		start := texts.Size()
		size, err := io.CopyBuffer(io.MultiWriter(&texts, &finder), file, buffer)
		files = append(files, spooledFile{cyrusadmin.Record{GUID: guid, Size: uint32(size)}, texts.Section(start, size), finder.suspicious()})
		if err != nil || len(files) < batchRecords && texts.Size() < uploadBytes {
			return err
		}

		err = im.upload(ctx, partition, files)
		files = files[:0]
		texts.Reset()
		return err
	})
	if err != nil {
		return err
	}
	return im.upload(ctx, partition, files)
}

// upload sends the files that could be read as commands last, once the partition has shown that it has space for them.
func (im *Import) upload(ctx context.Context, partition string, files []spooledFile) error {
	var withheld []cyrusadmin.Record
	send := func(suspicious bool) error {
		return im.pair.Target.Stage(ctx, partition, im.pair.written, func(put putFile) error {
			for _, f := range files {
				if f.suspicious != suspicious {
					withheld = append(withheld, f.record)
				} else if err := put(f.record, f.text.Size(), f.text); err != nil {
					return err
				}
			}
			return nil
		})
	}

	if err := send(false); err != nil || len(withheld) == 0 {
		return err
	}
	if err := im.pair.proveSpace(ctx, partition, spaceMargin+spaceFor(withheld)); err != nil {
		return err
	}
	return send(true)
}

// Create creates a folder in a state without messages. That shows that its partition exists.
func (im *Import) Create(ctx context.Context, f cyrusadmin.Folder) error {
	return keepSeen(ctx, im.pair.Target, f.Name, nil, func() error { return im.pair.written(im.pair.Target.Apply(ctx, f, nil)) })
}

// Batches passes records to write in parts, and waits for the replica in between. The last part may be empty.
func (im *Import) Batches(ctx context.Context, partition string, records Records, write func(part []cyrusadmin.Record, last bool) error) error {
	var b batch
	flush := func(last bool) error {
		cost, part := b.cost, b.take()
		if err := im.pair.proveSpace(ctx, partition, folderMetadata+int64(len(part))*recordMetadata); err != nil {
			return err
		}
		if err := write(part, last); err != nil {
			return err
		}
		return im.pair.pace(ctx, cost)
	}

	err := records(func(r cyrusadmin.Record) error {
		if b.add(r, true) || im.pair.completesPart(b, 0) {
			return flush(false)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return flush(true)
}

// Fill turns old, a folder that is absent or unfinished, into goal. records are those that it lacks, and their files are staged.
// wrote is called with each part.
func (im *Import) Fill(ctx context.Context, goal, old cyrusadmin.Folder, records Records, wrote func([]cyrusadmin.Record)) error {
	unsent, err := readUnsent(records, 0)
	if err != nil {
		return err
	}

	return im.Batches(ctx, goal.Partition, records, func(part []cyrusadmin.Record, last bool) error {
		state := goal.Partial(goal.LastUID, max(goal.ModSeq, old.ModSeq))
		if !last {
			uid := part[len(part)-1].UID
			complete, _ := unsent.after(uid)
			state = goal.Partial(uid, max(complete, old.ModSeq, 1))
		}
		if err := im.pair.Target.Apply(ctx, state, part); err != nil {
			return im.pair.written(err)
		}
		wrote(part)
		return nil
	})
}

// StoreSeen writes a reader's state, unless the backend has an equal or newer one.
func (im *Import) StoreSeen(ctx context.Context, reader mbox.UserID, s cyrusadmin.Seen) error {
	return storeSeen(ctx, im.pair.Target, []mbox.UserID{reader}, map[seenKey]cyrusadmin.Seen{{reader, s.UniqueID}: s})
}
