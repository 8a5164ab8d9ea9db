package cyrussync

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// filesSample is how many mailboxes of each partition FindFileless tests.
const filesSample = 5

// FindFileless returns one of the source's folders on a partition that lacks its message files, or "". With the index files
// on a metapartition, such folders open and equal their copies.
func (p *Pair) FindFileless(ctx context.Context, folders []cyrusadmin.Folder) (mbox.Name, error) {
	newestFirst := func(a, b cyrusadmin.Folder) int { return cmp.Compare(b.LastAppend(), a.LastAppend()) }
	byPartition := map[string][]cyrusadmin.Folder{}
	for _, f := range slices.SortedFunc(slices.Values(folders), newestFirst) {
		if f.LastUID > 0 {
			byPartition[f.Partition] = append(byPartition[f.Partition], f)
		}
	}

	for _, partition := range slices.Sorted(maps.Keys(byPartition)) {
		name, err := p.mostlyFileless(ctx, byPartition[partition])
		if name != "" || err != nil {
			return name, err
		}
	}
	return "", nil
}

// mostlyFileless goes by the majority, so that a corrupt message does not count against its partition.
func (p *Pair) mostlyFileless(ctx context.Context, folders []cyrusadmin.Folder) (mbox.Name, error) {
	var lacking []mbox.Name
	intact := 0
	for _, f := range folders {
		hasMail, hasFiles, err := p.fetchEnds(ctx, f)
		switch {
		case IsRefusal(err): // that concerns only its user
		case err != nil:
			return "", err
		case hasFiles:
			intact++
		case hasMail:
			lacking = append(lacking, f.Name)
		}
		if intact+len(lacking) == filesSample {
			break
		}
	}

	if len(lacking) > intact {
		return lacking[0], nil
	}
	return "", nil
}

// fetchEnds reads the oldest and the newest message. The first may be on an archive partition, and the second from after the loss.
func (p *Pair) fetchEnds(ctx context.Context, f cyrusadmin.Folder) (hasMail, hasFiles bool, err error) {
	list, err := p.dump(ctx, p.Source, f.Name)
	if err != nil {
		return false, false, err
	}
	defer list.Close()

	var ends []cyrusadmin.Record
	err = eachRecord(list, func(r cyrusadmin.Record) error {
		if !r.Expunged() {
			ends = append(ends[:min(len(ends), 1)], r)
		}
		return nil
	})
	if err != nil || len(ends) == 0 {
		return false, false, err
	}

	files := 0
	err = p.Source.Fetch(ctx, f, ends, func(_ cyrusadmin.Record, _ int64, file io.Reader) error {
		files++
		_, err := io.Copy(io.Discard, file)
		return err
	})
	return true, files == len(ends), at(p.Source, err)
}
