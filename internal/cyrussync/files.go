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
// on a metapartition, such folders open and equal their copies. The newest mail is tested, because it is archived last.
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
		hasMail, hasFile, err := p.fetchNewest(ctx, f)
		switch {
		case IsRefusal(err): // that concerns only its user
		case err != nil:
			return "", err
		case hasFile:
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

func (p *Pair) fetchNewest(ctx context.Context, f cyrusadmin.Folder) (hasMail, hasFile bool, err error) {
	list, err := p.dump(ctx, p.Source, f.Name)
	if err != nil {
		return false, false, err
	}
	defer list.close()

	var newest cyrusadmin.Record
	err = eachRecord(list, func(r cyrusadmin.Record) error {
		if !r.Expunged() {
			newest = r
		}
		return nil
	})
	if err != nil || newest.UID == 0 {
		return false, false, err
	}

	err = p.Source.Fetch(ctx, f, []cyrusadmin.Record{newest}, func(_ cyrusadmin.Record, _ int64, file io.Reader) error {
		hasFile = true
		_, err := io.Copy(io.Discard, file)
		return err
	})
	return true, hasFile, at(p.Source, err)
}
