package cyrussync

import (
	"cmp"
	"context"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/spool"
)

// dump spools a folder's message list. Cyrus locks the folder until the list has been read, so it cannot be consumed at the
// pace of the copy.
func (p *Pair) dump(ctx context.Context, c *cyrusadmin.Client, name mbox.Name) (*spool.Buffer, error) {
	s := &spool.Buffer{Dir: p.TempDir}
	if err := c.Dump(ctx, name, s); err != nil {
		s.Close()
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
func eachRecord(list *spool.Buffer, each func(cyrusadmin.Record) error) error {
	r, err := cyrusadmin.NewFolderReader(list.Reader())
	if err != nil {
		return err
	}
	return merge(r, nil, func(record, _ cyrusadmin.Record) error { return each(record) })
}
