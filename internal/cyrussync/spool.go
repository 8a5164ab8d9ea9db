package cyrussync

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// spoolMemory is how much a spool holds before it needs a file: the list of about 1,500 messages.
const spoolMemory = 512 << 10

// spool is a buffer that overflows into a temporary file.
type spool struct {
	dir  string
	file *os.File
	size int64 // of the file
	tail []byte
}

func (s *spool) Write(p []byte) (int, error) {
	if len(s.tail)+len(p) > spoolMemory {
		if err := s.flush(); err != nil {
			return 0, fmt.Errorf("writing a temporary file: %w", err)
		}
	}
	s.tail = append(s.tail, p...)
	return len(p), nil
}

func (s *spool) flush() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, "murder-copy-"); err != nil {
			return err
		}
		os.Remove(s.file.Name()) // so that a crash leaves nothing behind
	}
	n, err := s.file.Write(s.tail)
	s.size, s.tail = s.size+int64(n), s.tail[:0]
	return err
}

// reader reads all that has been written, from the start.
func (s *spool) reader() io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.tail)
	}
	return io.MultiReader(io.NewSectionReader(s.file, 0, s.size), bytes.NewReader(s.tail))
}

func (s *spool) close() {
	if s.file != nil {
		s.file.Close()
	}
}

// dump spools a folder's message list. Cyrus locks the folder until the list has been read, so it cannot be consumed at the
// pace of the copy.
func (p *Pair) dump(ctx context.Context, c *cyrusadmin.Client, name mbox.Name) (*spool, error) {
	s := &spool{dir: p.TempDir}
	if err := c.Dump(ctx, name, s); err != nil {
		s.close()
		return nil, at(c, err)
	}
	return s, nil
}

// merge calls each for every UID in either list, in ascending order. The record that a list lacks has UID 0. b may be nil.
func merge(a, b *cyrusadmin.FolderReader, each func(a, b cyrusadmin.Record) error) error {
	var x, y, none cyrusadmin.Record
	var errA, errB, err error
	nextA := func() { x, errA = a.Next() }
	nextB := func() { y, errB = b.Next() }
	if nextA(); b != nil {
		nextB()
	}
	for cmp.Or(errA, errB, err) == nil && (x.UID != 0 || y.UID != 0) {
		switch {
		case x.UID == y.UID:
			err = each(x, y)
			nextA()
			nextB()
		case y.UID == 0 || x.UID != 0 && x.UID < y.UID:
			err = each(x, none)
			nextA()
		default:
			err = each(none, y)
			nextB()
		}
	}
	return cmp.Or(err, errA, errB)
}

// eachRecord calls each for every record in a spooled list.
func eachRecord(list *spool, each func(cyrusadmin.Record) error) error {
	r, err := cyrusadmin.NewFolderReader(list.reader())
	if err != nil {
		return err
	}
	return merge(r, nil, func(record, _ cyrusadmin.Record) error { return each(record) })
}
