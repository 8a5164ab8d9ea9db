package mailrepo

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/internal/cyrusadmin"
	"murder/internal/spool"
)

const (
	// largeMessage is the size from which a message is an object of its own, which all accounts share.
	largeMessage = 256 << 10
	maxPack      = 64 << 20
	// uploads is how many objects of an account are committed at once, while the next one is written.
	uploads = 2
	// fetchBatch is how many messages are requested at a time.
	fetchBatch = 2000

	// In Update.objectOf, purged marks an expunged message that has had no file, and requested one that has been asked for.
	purged, requested = math.MaxUint32, math.MaxUint32 - 1
)

// Update writes the next backup of an account. Close it after use.
type Update struct {
	// Earlier are the folders of the previous backup.
	Earlier []Folder

	r       *Repository
	id      string
	at      time.Time
	corrupt func(object string) bool
	old     *Index

	objects  []Object
	objectOf spool.Table // by GUID, the place in objects, from 1
	lists    spool.Buffer
	dumps    spool.Buffer
	message  spool.Buffer

	pack     *objectWriter
	archive  *tar.Writer
	packSlot uint32
	commits  errgroup.Group
}

// Update begins a backup that reuses the messages of the previous one, except those in corrupt objects. If previous names no
// index, it continues from any that an interrupted run has left.
func (r *Repository) Update(ctx context.Context, previous Entry, at time.Time, corrupt func(object string) bool) (*Update, error) {
	u := &Update{r: r, id: previous.ID, at: at, corrupt: corrupt, message: spool.Buffer{Dir: r.TempDir},
		objectOf: spool.Table{Dir: r.TempDir}, lists: spool.Buffer{Dir: r.TempDir}, dumps: spool.Buffer{Dir: r.TempDir}}
	u.commits.SetLimit(uploads)

	if err := u.load(ctx, previous); err != nil && !errors.Is(err, ErrCorrupt) {
		u.Close()
		return nil, err
	}
	return u, nil
}

func (u *Update) load(ctx context.Context, previous Entry) (err error) {
	unlisted := previous.Index == ""
	if unlisted {
		err := u.r.store.List(ctx, accountsDir+u.id+"/", func(name string) error {
			if strings.HasSuffix(name, indexSuffix) {
				previous.Index = max(previous.Index, name)
			}
			return nil
		})
		if err != nil || previous.Index == "" {
			return storeError(accountsDir+u.id, err)
		}
	}
	if u.old, err = u.r.OpenIndex(ctx, previous); err != nil {
		return err
	}

	slots := map[string]uint32{}
	for _, o := range u.old.Objects {
		usable := !u.corrupt(o.Name)
		if usable && unlisted { // an interrupted sweep may have deleted it
			if usable, err = u.r.store.Exists(ctx, o.Name); err != nil {
				return storeError(o.Name, err)
			}
		}
		if usable {
			slots[o.Name] = u.addObject(o)
		}
	}

	u.Earlier = u.old.Folders
	return eachRow(u.Earlier, func(r row) error {
		if r.object == noObject && r.expunged() {
			u.objectOf.Set(r.guid, purged)
		} else {
			u.objectOf.Set(r.guid, slots[r.object])
		}
		return nil
	})
}

func (u *Update) addObject(o Object) uint32 {
	u.objects = append(u.objects, o)
	return uint32(len(u.objects))
}

// slot returns a message's place in objects, or 0 if it is not stored.
func (u *Update) slot(guid string) uint32 {
	if slot := u.objectOf.Get(guid); slot < requested {
		return slot
	}
	return 0
}

// List takes the output of cyrusadmin.Client.Dump from a function.
func (u *Update) List(stamp string, dump func(io.Writer) error) (f Folder, err error) {
	if f.dump, err = u.dumps.Append(dump); err != nil {
		return Folder{}, err
	}
	reader, err := f.reader()
	if err != nil {
		return Folder{}, err
	}

	f.Name, f.Identity, f.Stamp = reader.Folder.Name, reader.Folder.Identity(), stamp
	f.rows, err = u.lists.Append(func(w io.Writer) error {
		for {
			r, err := reader.Next()
			if r.UID == 0 {
				return err
			}
			flags := strings.Join(strings.Fields(strings.Join(r.Flags, " ")), " ") // without any line end
			if err := (row{r.UID, r.ModSeq, r.Date().Unix(), int64(r.Size), r.GUID, noObject, flags}).write(w); err != nil {
				return err
			}
		}
	})
	return f, err
}

// rewrite replaces a folder's rows with changed ones.
func (u *Update) rewrite(f *Folder, change func(*row)) (err error) {
	f.rows, err = u.lists.Append(func(w io.Writer) error {
		return f.eachRow(func(r row) error {
			change(&r)
			return r.write(w)
		})
	})
	return err
}

// Missing calls fetch with batches of a folder's messages that are not stored, with only their UID and GUID. fetch should Add them.
func (u *Update) Missing(f Folder, fetch func([]cyrusadmin.Record) error) error {
	var batch []cyrusadmin.Record
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		err := fetch(batch)
		for _, r := range batch { // another record may have an intact file
			if u.objectOf.Get(r.GUID) == requested {
				u.objectOf.Set(r.GUID, 0)
			}
		}
		batch = batch[:0]
		return err
	}

	err := f.eachRow(func(r row) error {
		slot := u.objectOf.Get(r.guid)
		if slot == 0 || slot >= requested && !r.expunged() {
			u.objectOf.Set(r.guid, requested)
			batch = append(batch, cyrusadmin.Record{UID: r.uid, GUID: r.guid})
		}
		if len(batch) < fetchBatch {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// Add stores a message, unless it is stored already or does not match its GUID.
func (u *Update) Add(ctx context.Context, guid string, file io.Reader) error {
	switch err := u.message.Load(check(guid, file)); {
	case errors.Is(err, errMismatch) || err == nil && u.slot(guid) != 0:
		return nil
	case err != nil:
		return err
	case u.message.Size() >= largeMessage:
		return u.addLarge(ctx, guid)
	}
	return u.addToPack(ctx, guid)
}

// addLarge names the message by the bytes that have arrived. A backend that claims a GUID can then neither read nor replace
// another account's message, and the name does not reveal the content.
func (u *Update) addLarge(ctx context.Context, guid string) error {
	mac := u.r.key.mac("large")
	if err := spool.Copy(mac, u.message.Reader()); err != nil {
		return err
	}
	sum := hex.EncodeToString(mac.Sum(nil))
	name := largeDir + sum[:2] + "/" + sum + ".eml.zst.age"

	exists, err := u.r.store.Exists(ctx, name)
	if err != nil {
		return storeError(name, err)
	}
	if !exists || u.corrupt(name) {
		w, err := u.r.create(ctx, name)
		if err != nil {
			return err
		}
		if err := spool.Copy(w, u.message.Reader()); err != nil {
			w.file.Abort()
			return err
		}
		u.commits.Go(w.commit)
	}

	u.objectOf.Set(guid, u.addObject(Object{name, u.message.Size()}))
	return nil
}

func (u *Update) addToPack(ctx context.Context, guid string) (err error) {
	if u.pack == nil {
		// The random part keeps a repeated attempt from replacing a pack that is in use.
		name := fmt.Sprintf("%s%s/%s-%.10s.mail.tar.zst.age", accountsDir, u.id, formatTime(u.at), rand.Text())
		if u.pack, err = u.r.create(ctx, name); err != nil {
			return err
		}
		u.archive, u.packSlot = tar.NewWriter(u.pack), u.addObject(Object{Name: name})
	}

	if err := addMember(u.archive, guid+".eml", u.at, u.message.Reader()); err != nil {
		return err
	}
	u.objectOf.Set(guid, u.packSlot)

	pack := &u.objects[u.packSlot-1]
	pack.Bytes += u.message.Size()
	if pack.Bytes > maxPack-largeMessage {
		return u.closePack()
	}
	return nil
}

func (u *Update) closePack() error {
	if u.pack == nil {
		return nil
	}
	if err := u.archive.Close(); err != nil {
		return err
	}

	u.commits.Go(u.pack.commit)
	u.pack = nil
	return nil
}

// Revive keeps the messages that may have been moving while the folders were listed. These are in none of the folders, and have
// left one after the mod-sequence that since returns for it.
func (u *Update) Revive(folders []Folder, since func(Folder) uint64) error {
	present := spool.Table{Dir: u.r.TempDir}
	defer present.Close()
	err := eachRow(folders, func(r row) error {
		if !r.expunged() {
			present.Set(r.guid, 1)
		}
		return nil
	})

	for i := 0; i < len(folders) && err == nil; i++ {
		f, after := &folders[i], since(folders[i])
		err = u.rewrite(f, func(r *row) {
			if r.modSeq > after && present.Get(r.guid) == 0 {
				*r, f.Stamp = r.revived(), ""
				present.Set(r.guid, 1)
			}
		})
	}
	return cmp.Or(err, present.Err())
}

// Close discards what has not been committed.
func (u *Update) Close() {
	if u.pack != nil {
		u.pack.file.Abort()
	}
	_ = u.commits.Wait() // nothing names those objects
	if u.old != nil {
		u.old.Close()
	}

	u.objectOf.Close()
	u.lists.Close()
	u.dumps.Close()
	u.message.Close()
}
