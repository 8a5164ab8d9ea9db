package mailrepo

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"murder/internal/spool"
)

const (
	// An account's packs below smallPack are merged when there are more than maxSmallPacks.
	smallPack, maxSmallPacks = 8 << 20, 32
	// maxDeadAge is how old a pack with deleted mail may become.
	maxDeadAge = 365 * 24 * time.Hour
	// MaxUnreadable limits Entry.Unreadable.
	MaxUnreadable = 10
)

// Commit stores the index of an account, whose folders come from List or Earlier. It returns an entry with the index and its counts.
func (u *Update) Commit(ctx context.Context, a Account) (Entry, error) {
	if err := u.repack(ctx, a.Folders); err != nil {
		return Entry{}, err
	}
	if err := cmp.Or(u.closePack(), u.commits.Wait()); err != nil {
		return Entry{}, err
	}

	e := Entry{ID: u.id, Name: a.Root, Identity: a.Folders[0].Identity, Index: accountsDir + u.id + "/" + formatTime(u.at) + indexSuffix}
	needed := make([]bool, len(u.objects))
	for i := range a.Folders {
		f := &a.Folders[i]
		lost, err := u.locate(f, needed)
		if err != nil {
			return Entry{}, err
		}
		e.Messages, e.Bytes = e.Messages+f.Messages, e.Bytes+f.Bytes
		if lost != "" && len(e.Unreadable) < MaxUnreadable {
			e.Unreadable = append(e.Unreadable, lost)
		}
	}
	if err := u.objectOf.Err(); err != nil {
		return Entry{}, err
	}

	for i, o := range u.objects {
		if needed[i] {
			a.Objects = append(a.Objects, o)
		}
	}
	return e, u.r.write(ctx, e.Index, func(w io.Writer) error { return u.writeIndex(w, a) })
}

// locate gives each row of a folder its object, and counts the messages. It describes those without an object.
func (u *Update) locate(f *Folder, needed []bool) (lost string, err error) {
	var firstLost uint32
	var count int
	f.Messages, f.Bytes = 0, 0
	err = u.rewrite(f, func(r *row) {
		slot := u.slot(r.guid)
		r.object = noObject
		if slot != 0 {
			r.object, needed[slot-1] = u.objects[slot-1].Name, true
		}

		switch {
		case r.expunged():
		case slot == 0:
			firstLost, count = cmp.Or(firstLost, r.uid), count+1
		default:
			f.Messages, f.Bytes = f.Messages+1, f.Bytes+r.size
		}
	})

	switch {
	case count == 1:
		lost = fmt.Sprintf("%s: the file of UID %d is missing or corrupt", f.Name, firstLost)
	case count > 1:
		lost = fmt.Sprintf("%s: the files of %d messages are missing or corrupt, from UID %d on", f.Name, count, firstLost)
	}
	return lost, err
}

func (u *Update) writeIndex(w io.Writer, a Account) error {
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}

	archive := tar.NewWriter(w)
	err = addMember(archive, accountMember, u.at, io.NewSectionReader(bytes.NewReader(text), 0, int64(len(text))))
	for i, f := range a.Folders {
		err = cmp.Or(err, addMember(archive, rowsMember(i), u.at, f.rows), addMember(archive, dumpMember(i), u.at, f.dump))
	}
	return cmp.Or(err, archive.Close())
}

// repack copies the messages that are still needed out of wasteful packs, so that those can expire.
func (u *Update) repack(ctx context.Context, folders []Folder) error {
	if u.old == nil {
		return nil
	}
	live, inUse := make([]int64, len(u.objects)), spool.Table{Dir: u.r.TempDir}
	defer inUse.Close()
	err := eachRow(folders, func(r row) error {
		if slot := u.slot(r.guid); slot != 0 && inUse.Get(r.guid) == 0 {
			inUse.Set(r.guid, slot)
			live[slot-1] += r.size
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, i := range wasteful(u.objects, live, u.at) {
		err := u.r.readMessages(ctx, u.objects[i].Name, "", func(m checked) error {
			if inUse.Get(m.guid) != uint32(i+1) {
				return nil
			}
			if err := u.message.Load(m); err != nil {
				return err
			}
			return u.addToPack(ctx, m.guid)
		})
		if err != nil && !errors.Is(err, ErrCorrupt) { // the rest stays in that pack, where verification finds it
			return err
		}
	}
	return inUse.Err()
}

// wasteful chooses the earlier packs to copy, given how many bytes of each object are needed.
func wasteful(objects []Object, live []int64, now time.Time) (chosen []int) {
	var small []int
	for i, o := range objects {
		age, dead := now.Sub(timeOf(o.Name)), o.Bytes-live[i]
		switch {
		case isLarge(o.Name) || age == 0 || live[i] == 0:
		case dead >= live[i] || dead > 0 && age > maxDeadAge:
			chosen = append(chosen, i)
		case o.Bytes < smallPack:
			small = append(small, i)
		}
	}

	if len(small) > maxSmallPacks {
		chosen = append(chosen, small...)
	}
	return chosen
}
